package capability

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/operate/evidence"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// dueDecides reports whether rows without a delay have a time in the due column that need not grow. If the rows cannot be read, only the
// catalog counts.
func dueDecides(ctx context.Context, conn *pgx.Conn, t *outboxsql.Table) bool {
	growth := t.GrowthOf(t.Due)
	if t.Due == "" || growth.Grows() {
		return false
	}
	if growth.AlwaysFilled() {
		return true
	}

	table, err := evidence.Of(ctx, conn, t)
	if err != nil {
		return false
	}
	delays, err := table.Delays(ctx, t, t.Due)
	return err == nil && delays.FillsEveryRow()
}

func (o *outbox) dueDoubt() string {
	due := o.table.Due
	if o.table.GrowthOf(due).Filler == outboxsql.ByTransactionStart {
		return "they are sorted by " + due + " first, which has the time at which the transaction began"
	}
	return "they are sorted by " + due + " first, which is also set in rows without a delay"
}

// dueCondition returns what an exact order assumes about the due column, after a comma, or "".
func (o *outbox) dueCondition() string {
	switch due := o.table.Due; {
	case due == "":
		return ""
	case o.table.GrowthOf(due).Grows():
		return ", if " + due + " is left to its default in rows without a delay"
	default:
		return ", if " + due + " is NULL in rows without a delay"
	}
}

// waysOutOfDue returns the alternatives after which the due column puts no event out of order. The first is the best.
func (o *outbox) waysOutOfDue() []Note {
	if !o.dueDecides {
		return nil
	}
	t, due := o.table, o.table.Due

	writeNull := "let the application write NULL to " + due + " in rows without a delay"
	removeDue := "if no row is ever delayed, remove the key due, and " + due + " from order_by"
	ways := []Note{{Text: writeNull}, {Text: "or, " + removeDue, Aside: true}}
	switch allowNull := t.AllowNull(due); {
	case allowNull == "":
		ways = []Note{{Text: removeDue + "; a key or a constraint of the table may not allow NULL in it"}}
	case t.GrowthOf(due).AlwaysFilled():
		ways[0] = Note{Text: writeNull + ", after", SQL: allowNull + ";"}
	}
	if grow := t.MakeGrow(due); grow != "" {
		ways = append(ways, Note{Text: "or, if the application writes " + due + " only to delay a row", SQL: grow + ";", Aside: true})
	}
	return append(ways, Note{Text: "then run tidegate doctor, which prints the index that polling needs, and restart the bridge"})
}
