package lookup

import (
	"cmp"
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// fillGroup fills rows of one statementKey until their bytes reach room, and postpones the others.
func (s *session) fillGroup(ctx context.Context, rows []*Row, room int) (err error) {
	n := 0
	if room > 0 {
		if n, err = s.answerWarily(ctx, rows, room); err != nil {
			return err
		}
	}
	for i, r := range rows {
		r.postponed = i >= n
	}
	return nil
}

// answer fills the first rows of one statementKey, and returns their number, which is at least 1. It stops when their bytes reach room, and
// before a row that the server refuses or takes too long for. If that is the first row, it gets a status, or goes without the validity check.
// rows must not be empty.
func (s *session) answer(ctx context.Context, rows []*Row, room int) (int, error) {
	s.asked = rows[0].Table
	wasVisible := s.sees(rows[0])
	n, timedOut, err := s.askWithValidity(ctx, rows[:worthSending(rows, room)], room)
	switch {
	case err == nil:
		return n, nil
	case !timedOut && !isValueError(err):
		return 0, err
	case n > 1: // PostGIS may have been interrupted in the last one
		return n - 1, nil
	case len(rows) > 1:
		return s.answer(ctx, rows[:1], room)
	case timedOut:
		err = s.answerSlow(ctx, rows[0])
	}

	switch {
	case !isValueError(err):
		return 1, err
	case !wasVisible:
		return 1, s.answerOnceVisible(ctx, rows[0], err)
	}
	return 1, s.answerRefused(ctx, rows[0], err)
}

// sees reports whether the next statement is known to see a row's transaction. On a standby, awaitReplay has made sure of that.
func (s *session) sees(r *Row) bool { return r.XID == 0 || s.standby || s.snapshot.Sees(r.XID) }

// worthSending returns how many rows it takes until their given geometries reach room. Those are written in hex.
func worthSending(rows []*Row, room int) int {
	for i, r := range rows {
		room -= len(r.Geometry) / 2
		if room <= 0 {
			return i + 1
		}
	}
	return len(rows)
}

// askWithValidity runs the usual statement. It returns how many rows were filled, also with an error, and whether the time has run out.
func (s *session) askWithValidity(ctx context.Context, rows []*Row, room int) (n int, timedOut bool, err error) {
	key := rows[0].statementKey()
	chosen, err := s.chooseForm(ctx, rows)
	if err != nil {
		return 0, false, err
	}
	name, err := s.statement(ctx, chosen)
	if err != nil {
		return 0, false, err
	}
	if err := s.setStatementTimeout(ctx, min(validityTimeout+2*s.readTime[key], longestTimeout)); err != nil {
		return 0, false, err
	}

	began := time.Now()
	n, err = s.ask(ctx, rows, room, func(ctx context.Context, parameters [][]byte) *pgconn.ResultReader {
		if name == "" {
			return s.conn.ExecParams(ctx, s.text(chosen), parameters, parameterTypes, binaryFormat, binaryFormat)
		}
		return s.conn.ExecPrepared(ctx, name, parameters, binaryFormat, binaryFormat)
	})

	took := time.Since(began)
	if err == nil && took < slowRead {
		delete(s.readTime, key)
	}
	return n, mayBeTimeout(err) && took >= s.timeout, err
}

// slowRead is the time from which the reading of a feature, and not its validity, is blamed for a timeout.
const slowRead = validityTimeout / 2

// answerSlow fills a row whose statement has timed out. It first reads the row without the validity check. If that is slow too, as without
// an index, statements of its table get more time, and the row gets its check.
func (s *session) answerSlow(ctx context.Context, r *Row) error {
	key, began := r.statementKey(), time.Now()
	c := s.catalogs[key]
	withoutValidity := r.Table.sql(c.postgis, c.oneByOne, false)
	if err := s.askPatiently(ctx, r, withoutValidity); err != nil {
		return err
	}

	if took := time.Since(began); took >= slowRead+s.readTime[key] {
		s.readTime[key] = took
		s.log.Warn("PostGIS is slow to read a feature", "table", r.Table.Table, "took", took.Round(time.Millisecond).String(),
			"hint", "check that the feature's id has an index, also behind a view")
		if _, timedOut, err := s.askWithValidity(ctx, []*Row{r}, 0); !timedOut {
			return err
		}
		if err := s.askPatiently(ctx, r, withoutValidity); err != nil { // the interrupted statement may have changed r
			return err
		}
	}

	s.log.Warn("feature look-up timed out; repeating it without the validity check", "table", r.Table.Table, "features", 1)
	return nil
}

// askPatiently fills one row with a statement that is not prepared, and may take longestTimeout. After a success or a value error, the timeout is
// the usual one again. After any other error the session is closed anyway.
func (s *session) askPatiently(ctx context.Context, r *Row, sql string) error {
	if err := s.setStatementTimeout(ctx, longestTimeout); err != nil {
		return err
	}
	_, err := s.ask(ctx, []*Row{r}, 0, func(ctx context.Context, parameters [][]byte) *pgconn.ResultReader {
		return s.conn.ExecParams(ctx, sql, parameters, parameterTypes, binaryFormat, binaryFormat)
	})
	if err != nil && !isValueError(err) {
		return err
	}
	return cmp.Or(s.setStatementTimeout(ctx, validityTimeout), err)
}

// complete does what remains for rows that answer has just filled. It adds to s.invisible those whose transaction the statement did not see,
// which have to be asked again.
func (s *session) complete(ctx context.Context, rows []*Row) error {
	for _, r := range rows {
		if !s.sees(r) {
			s.invisible = append(s.invisible, r)
		}
	}
	if err := s.recheckPublished(ctx, rows); err != nil {
		return err
	}
	return s.writeProperties(ctx, rows)
}
