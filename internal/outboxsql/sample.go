package outboxsql

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// Sample selects some of our rows.
type Sample struct {
	Rows int
	// Newest selects the newest rows. Otherwise any will do, which needs neither an index nor a sort.
	Newest bool
}

// ReadSample calls each with the mapped columns of the selected rows. A row is valid only during the call. Of one that is
// large, which is above Spec.MaxRow, only the id is read.
func ReadSample(ctx context.Context, tx pgx.Tx, t *Table, s Sample, each func(r Row, large bool) error) error {
	mapped := t.Binding.Mapped()
	values := List(t.names(), func(name string) string {
		switch {
		case name == t.IDName():
			return Column(name)
		case slices.Contains(mapped, name):
			return "CASE WHEN NOT s.large THEN " + Column(name) + " END"
		}
		return "NULL"
	})
	sizes := List(mapped, func(name string) string { return "octet_length(" + Column(name) + "::text)" })
	rows, state := "SELECT *"+t.From()+" WHERE "+t.Ours(), "true, false"
	if s.Newest {
		rows += " ORDER BY " + strings.Join(t.order.Keys(), " DESC, ") + " DESC"
	}
	if t.Has(t.MarkColumn()) {
		state = t.Unpublished() + ", " + t.Done()
	}
	sql := "SELECT " + state + ", s.large, " + values + " FROM (" + rows + " LIMIT " + strconv.Itoa(s.Rows) + ") AS t, " +
		"LATERAL (SELECT sum(n) > " + strconv.Itoa(cmp.Or(t.MaxRow, math.MaxInt)) + " AS large FROM unnest(ARRAY[" + sizes + "]) AS n) AS s"
	return t.Rows(ctx, tx, sql, nil, 3, func(row decoder.Tuple, omitted Omitted) error {
		return each(Row{Binding: t.Binding, Values: row[3:], Ours: true, Unpublished: IsTrue(row[0]), Done: IsTrue(row[1]), Omitted: omitted}, IsTrue(row[2]))
	})
}
