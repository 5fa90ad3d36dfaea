package outboxsql

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// LastRows calls each with the last rows that meet a condition, in the table's order or in the best guess at it. A limit of 0 means all
// rows. With partitions, some earlier rows may come too. A row is valid only during the call, and has only the values that its key, its
// aggregate and its event type are read from.
func LastRows(ctx context.Context, tx pgx.Tx, t *Table, condition string, limit int, each func(Row)) error {
	if limit > 0 { // the tie-breakers of the order cannot be reversed
		last := "SELECT t.ctid" + t.From() + " WHERE " + condition + " ORDER BY " + t.order.lastFirst() + " LIMIT " + strconv.Itoa(limit)
		condition = And(condition, "t.ctid = ANY(ARRAY("+last+"))")
	}
	values := t.keyAnd(append(t.Aggregate().columns(), t.Binding.Field("event_type").Column)...)
	sql := "SELECT " + t.stateColumns() + ", " + values + t.From() + " WHERE " + condition + " ORDER BY " + t.order.SQL()
	err := t.Rows(ctx, tx, sql, nil, 4, func(row decoder.Tuple, omitted Omitted) error {
		each(Row{t.Binding, row[4:], IsTrue(row[0]), IsTrue(row[1]), IsTrue(row[2]), string(row[3].Data), omitted, false})
		return nil
	})
	if err != nil {
		return fmt.Errorf("read table %s: %w", t.Name, err)
	}
	return nil
}

// stateColumns returns the list for SELECT of a Row's Ours, Unpublished, Done and NotBefore.
func (t *Table) stateColumns() string {
	return t.Ours() + ", " + t.Unpublished() + ", " + t.Done() + ", " + t.Times().notBefore()
}

// lastFirst returns the list for ORDER BY that begins with the last row.
func (o Order) lastFirst() string {
	descending := " DESC, "
	if o.Nullable {
		descending = " DESC NULLS LAST, "
	}
	return strings.Join(o.Keys(), descending) + descending + "t.ctid DESC"
}
