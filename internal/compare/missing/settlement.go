package missing

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// Settlements returns, for each table, what its boundary becomes if the rows that were compared are accounted for. tx must still be the
// transaction of the comparison. most is how many ids a set may list. It stores nothing. Only a comparison of all rows narrows the unproven ones
// down to those without a message.
func (f *Found) Settlements(ctx context.Context, tx pgx.Tx, most int) (all []outboxsql.Settlement, err error) {
	all = make([]outboxsql.Settlement, len(f.sides))
	for i, s := range f.sides {
		all[i].Examined = s.Boundary
		if err := all[i].Prepare(ctx, tx, s.sql, most); err != nil {
			return nil, err
		}
		if f.recent || f.Tables[i].Unproven == 0 {
			continue
		}
		lacking, err := s.lackingRows(ctx, tx)
		if err == nil {
			err = all[i].Narrow(ctx, tx, s.sql, outboxsql.Or(lacking, s.unreadUnproven()), most)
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
// The rows that meet it stay unproven, so a wider condition is safe. If they can be neither listed nor bounded, it is that of all unproven rows.
func (s *side) lackingRows(ctx context.Context, tx pgx.Tx) (string, error) {
	if len(s.lacking.ids) <= mostLacking {
		return s.sql.HasID(s.lacking.ids), nil
	}
	if !s.ordered || s.order.ByVersion {
		return s.selection.unproven, nil
	}

	// They are too many to list. Expired rows are the oldest, so the last one is a good bound.
	last, err := s.readOrderValues(ctx, tx, event.KeyID(s.lacking.last), s.lacking.last)
	if errors.Is(err, pgx.ErrNoRows) {
		return s.selection.unproven, nil
	}
	if err != nil {
		return "", err
	}
	return outboxsql.And(s.selection.unproven, "("+s.order.Compare(">", last)+") IS NOT TRUE"), nil
}

// unreadUnproven returns the condition for the unproven rows that were not fetched. They have no message.
func (s *side) unreadUnproven() string { return all(s.selection.unproven, s.unreadRows()) }
