package stale

import (
	"cmp"
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// find returns the SQL condition for rows that have the same binding. It is "" if the role may not read the table, if that no longer has
// their columns, or if a large table would have to be read whole.
func (o *outbox) find(ctx context.Context, tx pgx.Tx, rows []*row) (string, error) {
	name := o.Table.Name
	surveyed, err := outboxsql.Survey(ctx, tx, []string{name})
	if err != nil || !surveyed[name].MayRead {
		return "", err
	}
	t, err := o.Fitting(ctx, tx)
	if t == nil || slices.ContainsFunc(rows[0].binding.Mapped(), func(column string) bool { return !t.Has(column) }) {
		return "", err
	}

	ids := make([]string, len(rows))
	for i, r := range rows {
		ids[i] = r.id
	}
	indexes, err := outboxsql.ReadFullIndexes(ctx, tx, t.Quoted())
	if err != nil || indexes.Find(t.IDName()) {
		return t.IDIn(ids), err
	}
	size, err := outboxsql.ReadActivity(ctx, tx, name)
	if err != nil || size.Bytes <= outboxsql.SmallTable {
		return t.IDIn(ids), err
	}

	finders, err := outboxsql.FindersWith(ctx, tx, t, indexes)
	for _, f := range finders {
		if keys := keysOf(rows, f.Column); f.Indexed && len(keys) > 0 {
			return outboxsql.And(t.IDIn(ids), outboxsql.Column(f.Column)+" IN ("+outboxsql.List(keys, outboxsql.Literal)+")", cmp.Or(f.Where, "true")), nil
		}
	}
	return "", err
}

// keysOf returns the values that rows were inserted with in a column.
func keysOf(rows []*row, column string) (keys []string) {
	for _, r := range rows {
		if key := r.key(column); key != "" {
			keys = append(keys, key)
		}
	}
	return keys
}
