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
func (e *explaining) sample(ctx context.Context) (*Explanation, error) {
	c := e.outbox.Changes
	relation, err := catalog.ReadRelation(ctx, e.sql, c.Table)
	if err != nil {
		return nil, err
	}
	shape, err := relation.Shape(ctx, e.sql, c.Columns, c.Key, c.Geometry)
	if err == nil {
		err = relation.Filter(ctx, e.sql, shape, c.Only)
	}
	if err == nil {
		err = e.Source.SetShape(e.outbox, shape)
	}
	if err != nil {
		return nil, err
	}

	tx, err := outboxsql.BeginRead(ctx, e.sql)
	if err != nil {
		return nil, err
	}
	defer func() { _ = tx.Rollback(ctx) }()

	columns := make([]string, len(shape.Columns))
	for i, column := range shape.Columns {
		columns[i] = outboxsql.Column(column.Name)
	}
	sizes := outboxsql.List(columns, func(column string) string { return "octet_length(" + column + "::text)" })
	fits := fmt.Sprintf("(SELECT coalesce(sum(n), 0) FROM unnest(ARRAY[%s]) AS n) <= %d", sizes, e.Source.Config.Publish.MaxRow)

	var r *inflight.Row
	query := "SELECT " + strings.Join(columns, ", ") + " FROM " + outboxsql.Quote(c.Table) + " AS t WHERE " + outboxsql.And("("+catalog.Selected(shape)+")", fits) + " LIMIT 1"
	err = outboxsql.Rows(ctx, tx, query, nil, func(row decoder.Tuple) error {
		change := changes.Change{Action: changes.Existing, Key: shape.AppendKey(nil, row), New: row}
		r = new(inflight.Pool).Row(inflight.ChangeRecord(e.outbox, change, inflight.Origin{Run: "RUN"}))
		return nil
	})
	if err != nil || r == nil {
		return nil, err
	}
	return e.out, e.buildMessage(ctx, r)
}
