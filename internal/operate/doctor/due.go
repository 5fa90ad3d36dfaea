package doctor

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/operate/evidence"
	"github.com/tidegate-cdc/tidegate/internal/operate/firststart"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// checkDue warns about a column that delays rows, and that the configuration does not wait for.
func checkDue(_ context.Context, f *Facts) []Finding { return f.eachOutbox(dueOf) }

func dueOf(ctx context.Context, f *Facts, i int, o *source.Outbox) (all []Finding) {
	t := f.tables[o.Table.Name]
	if t == nil || t.outbox == nil || t.outbox.Due != "" {
		return nil
	}
	for _, column := range firststart.Delays(t.outbox) {
		if locked := f.lockOn(o); locked != nil {
			return locked
		}
		all = append(all, unusedDue(ctx, f.sql, f.polls(), i, t.outbox, column))
	}
	return all
}

// unusedDue judges a column that is named like a delay. If every row has a time there, the key due would put events out of order. So it
// is advised only if a row is seen to wait, or if the rows cannot be read.
func unusedDue(ctx context.Context, sql *pgx.Conn, polls bool, outbox int, t *outboxsql.Table, column string) Finding {
	d, err := delays(ctx, sql, t, column)
	noneWaits := err == nil && d.Waiting == 0
	if noneWaits && (d.FillsEveryRow() || t.GrowthOf(column).AlwaysFilled()) {
		assumed := ok("every row is published at once, whatever its %s; none of %s is due later, and none must ever be",
			column, units.Count(d.Rows, "sampled row", "sampled rows"))
		assumed.notable = true
		return assumed
	}

	fix := []Step{step(Do, "with source.kind: poll, set outboxes[%d].due to the column, and write it first in order_by", outbox)}
	if !polls {
		fix = append(fix, aside("or keep the slot, and keep such rows in a second table until they are due: docs/producers.md#events-that-are-due-later"))
	}
	return found(Warn, fmt.Sprintf("column %s looks like the time at which a row is due, but every row is published at once", column), fix...)
}

func delays(ctx context.Context, sql *pgx.Conn, t *outboxsql.Table, column string) (evidence.Delays, error) {
	table, err := evidence.Of(ctx, sql, t)
	if err != nil {
		return evidence.Delays{}, err
	}
	return table.Delays(ctx, t, column)
}
