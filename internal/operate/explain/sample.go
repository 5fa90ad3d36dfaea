package explain

import (
	"context"
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// sample builds the message that a copy makes of any one row of a published table, which need not be set up yet. It returns nil if the
// table has no row that its filter selects, and that is within publish.max_row.
func (x *explaining) sample(ctx context.Context) (*Explanation, error) {
	c := x.outbox.Changes
	relation, err := catalog.ReadRelation(ctx, x.sql, c.Table)
	if err != nil {
		return nil, err
	}
	shape, err := relation.Shape(ctx, x.sql, c.Columns, c.Key, c.Geometry)
	if err == nil {
		err = relation.Filter(ctx, x.sql, shape, c.Only)
	}
	if err == nil {
		err = x.Source.SetShape(x.outbox, shape)
	}
	if err != nil {
		return nil, err
	}

	tx, err := outboxsql.BeginRead(ctx, x.sql)
	if err != nil {
		return nil, err
	}
	defer func() { _ = tx.Rollback(ctx) }()

	columns := make([]string, len(shape.Columns))
	for i, column := range shape.Columns {
		columns[i] = outboxsql.Column(column.Name)
	}
	sizes := outboxsql.List(columns, func(column string) string { return "octet_length(" + column + "::text)" })
	fits := fmt.Sprintf("(SELECT coalesce(sum(n), 0) FROM unnest(ARRAY[%s]) AS n) <= %d", sizes, x.Source.Config.Publish.MaxRow)

	var r *inflight.Row
	query := "SELECT " + strings.Join(columns, ", ") + " FROM " + outboxsql.Quote(c.Table) + " AS t WHERE " + outboxsql.And("("+catalog.Selected(shape)+")", fits) + " LIMIT 1"
	err = outboxsql.Rows(ctx, tx, query, nil, func(row decoder.Tuple) error {
		change := changes.Change{Action: changes.Existing, Key: shape.AppendKey(nil, row), New: row}
		r = new(inflight.Pool).Row(inflight.ChangeRecord(x.outbox, change, inflight.Origin{Run: "RUN"}))
		return nil
	})
	if err != nil || r == nil {
		return nil, err
	}
	return x.out, x.buildMessage(ctx, r)
}
