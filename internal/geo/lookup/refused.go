package lookup

import (
	"context"
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
)

// answerOnceVisible fills a row that the server has refused, perhaps before the row's transaction was visible. That transaction may have corrected
// the value. If it is still not visible, the row gets a status for the time being, and complete has it asked again.
func (s *session) answerOnceVisible(ctx context.Context, r *Row, cause error) error {
	if err := s.takeSnapshot(ctx); err != nil {
		return err
	}
	if !s.sees(r) {
		giveUpRow(r, geometry.StatusUnsupported, cause)
		return nil
	}
	_, err := s.answer(ctx, []*Row{r}, 0)
	return err
}

// answerRefused fills a row that the server refuses. Of a geometry that PostGIS cannot process, version and SRID are kept. cause is the value
// error of the first attempt. If a property cannot be converted to UTF-8, the row also becomes Unreadable.
func (s *session) answerRefused(ctx context.Context, r *Row, cause error) error {
	if pgerr.Is(cause, pgerr.UntranslatableCharacter) && len(r.Table.Properties) > 0 {
		r.Unreadable = fmt.Errorf("read the properties of the feature in %s: %s: correct the value there, and retry the row", r.Table.Table, message(cause))
	}

	err := s.askPatiently(ctx, r, r.Table.plainSQL(s.catalogs[r.statementKey()]))
	if err == nil {
		giveUp(r.Feature, cause)
	} else if isValueError(err) {
		err = s.answerUnread(ctx, r, err)
	}

	s.log.Warn("feature refused by the server", "table", r.Table.Table, "id", string(r.ID[:min(len(r.ID), 100)]), "sqlstate", pgerr.Code(cause))
	return err
}

// answerUnread fills a row of which the server could read nothing. The feature is missing only if its id is impossible, such as "abc" for a number.
// A view that fails to cast a column of the feature causes the same SQLSTATE, but that feature exists.
func (s *session) answerUnread(ctx context.Context, r *Row, cause error) error {
	status := geometry.StatusUnsupported
	if !r.Given {
		impossible, err := s.hasImpossibleID(ctx, r)
		if err != nil {
			return err
		}
		if impossible {
			status = geometry.StatusMissing
		}
	}
	giveUpRow(r, status, cause)
	return nil
}

// hasImpossibleID reports whether a row's id is no value of the key's type.
func (s *session) hasImpossibleID(ctx context.Context, r *Row) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	sql := s.catalogs[r.statementKey()].layer.castSQL()
	result := s.conn.ExecParams(ctx, sql, [][]byte{keysOf([]*Row{r})}, parameterTypes[:1], binaryFormat, nil)
	done, err := result.Close()

	doing := "look up " + r.Table.Table
	switch {
	case err == nil && done.RowsAffected() == 0:
		return false, fmt.Errorf("%s: %w", doing, errKeyChanged)
	case err == nil:
		return false, nil
	}
	if err = classifyResult(doing, result, err); !isValueError(err) {
		return false, err
	}
	const dataException = "22"
	return strings.HasPrefix(pgerr.Code(err), dataException) || pgerr.Is(err, pgerr.SyntaxError), nil
}

// giveUp sets the status of a feature that was found, but whose geometry made PostGIS fail with cause.
func giveUp(f *geometry.Feature, cause error) {
	if f.Status == geometry.StatusMissing || f.Status == geometry.StatusNull {
		return
	}
	f.Status = geometry.StatusUnsupported
	if strings.HasPrefix(message(cause), "transform: ") { // errors of PROJ are about coordinates
		f.Status = geometry.StatusInvalidCoordinates
	}
}

// giveUpRow leaves nothing of a row's feature but a status.
func giveUpRow(r *Row, status geometry.Status, cause error) {
	r.Feature.Reset()
	r.Feature.Status = status
	if !r.Given {
		r.Values = nil
		r.SQLState = pgerr.Code(cause)
	}
}
