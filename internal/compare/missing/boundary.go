package missing

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/rowstate"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// What the boundary says about a row.
const (
	sent uint64 = iota
	unsent
	unproven
)

// openBoundary sets the conditions for the rows of the boundary. Unsent rows are doubtful, like those of a gap. A replay that is no
// recovery leaves them to one.
func (s *side) openBoundary(ctx context.Context, tx pgx.Tx, w Window) (err error) {
	s.unsent, s.unproven = "false", "false"
	if s.t.Marks { // polling has no boundary
		return nil
	}
	if s.Boundary, err = s.t.Applicable(ctx, tx, s.Boundary); err != nil {
		return err
	}
	rules := rowstate.Of(s.t, rowstate.Records{Boundary: s.Boundary})
	s.unsent = rules.Only(rowstate.NotSent).Any()
	s.unproven = rules.Only(rowstate.Unknown).Any()
	if w.Recovery || (!s.Replay && w.IsUnrestricted()) {
		s.doubt(s.unsent, w.Doubtful)
	}
	return nil
}

// doubt adds rows to those that may never have been published. With certain, they are selected.
func (s *side) doubt(rows string, certain bool) {
	s.candidate = outboxsql.Or(s.candidate, rows)
	if certain {
		s.certain = outboxsql.Or(s.certain, rows)
	}
}

// ownRows returns the condition for rows that are known not to be another relay's. Without the record of a takeover, only pending ones are,
// unless tidegate alone marks the table.
func (s *side) ownRows(ctx context.Context, tx pgx.Tx) (string, error) {
	if s.t.MarkColumn() == "" || s.Takeover.Recorded {
		return "true", nil
	}
	if own, err := outboxsql.MadeByMigrate(ctx, tx, s.t.Name); own || err != nil {
		return "true", err
	}
	return s.t.Unpublished(), nil
}

// origin returns the expression for what the boundary says about a row.
func (s *side) origin() string {
	return "CASE WHEN " + s.unsent + " THEN 1 WHEN " + s.unproven + " THEN 2 ELSE 0 END"
}

// Settlements returns, for each table, what its boundary becomes if the rows that were compared are accounted for. tx must still be the
// transaction of the comparison. most is how many ids a set may list.
func (f *Found) Settlements(ctx context.Context, tx pgx.Tx, most int) (all []outboxsql.Settlement, err error) {
	all = make([]outboxsql.Settlement, len(f.sides))
	for i, s := range f.sides {
		all[i].Examined = s.Boundary
		if err := all[i].Prepare(ctx, tx, s.t, most); err != nil {
			return nil, err
		}
		if f.recent || f.Tables[i].Unproven == 0 {
			continue
		}
		lacking, err := s.lackingRows(ctx, tx)
		if err == nil {
			err = all[i].Narrow(ctx, tx, s.t, outboxsql.Or(lacking, s.unreadUnproven()), most)
		}
		if err != nil {
			return nil, err
		}
	}
	return all, nil
}

// lacking describes the unproven rows that have no message.
type lacking struct {
	// ids holds their ids. It ends at mostLacking + 1, which shows that there are too many.
	ids []string
	// last is the key of the last one in the table's order.
	last string
	// lastAt is the number of that row.
	lastAt int64
}

const mostLacking = 10_000

func (l *lacking) add(key string, rowNumber int64) {
	if len(l.ids) <= mostLacking {
		l.ids = append(l.ids, event.KeyID(key))
	}
	if rowNumber > l.lastAt {
		l.last, l.lastAt = key, rowNumber
	}
}

// lackingRows returns a condition that holds for every fetched, unproven row without a message, and for few others.
func (s *side) lackingRows(ctx context.Context, tx pgx.Tx) (string, error) {
	if len(s.lacking.ids) <= mostLacking {
		return s.t.HasID(s.lacking.ids), nil
	}
	if !s.ordered || s.order.ByVersion {
		return s.unproven, nil
	}
	last, err := s.readOrderValues(ctx, tx, event.KeyID(s.lacking.last), func(key, _ []byte) bool { return string(key) == s.lacking.last })
	if errors.Is(err, pgx.ErrNoRows) {
		return s.unproven, nil
	}
	if err != nil {
		return "", err
	}
	return outboxsql.And(s.unproven, "("+s.order.Compare(">", last)+") IS NOT TRUE"), nil
}

// unreadUnproven returns the condition for the unproven rows that were not fetched. They have no message.
func (s *side) unreadUnproven() string { return all(s.unproven, s.unreadRows()) }
