package missing

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// table is an outbox with its columns, as a window shows it.
type table struct {
	TableAndStream
	sql   *outboxsql.Table
	order outboxsql.Order
	// ordered means that a column defines the order. Otherwise order is a guess, such as created_at.
	ordered bool
	filter  filter
	// takenOver is the SQL condition for the rows that another relay had sent before the first start.
	takenOver string
}

// openTable reads the table's columns and applies the window. Only a window with ids requires a column that defines the order.
// A stream that removes consumed messages is refused with a *WindowError, except for a recovery, and for a replay whose window has a start.
func openTable(ctx context.Context, tx pgx.Tx, of TableAndStream, w Window) (*table, error) {
	sql, err := outboxsql.OpenToRead(ctx, tx, of.Table)
	if err != nil {
		return nil, err
	}

	acceptsRepeats := w.Recovery || (of.Replay && w.Bounded())
	if of.RemovesConsumed() && !acceptsRepeats {
		fix := "compare with a mirror of the stream that has retention limits"
		if of.Replay {
			fix = "run tidegate recover, or select the rows with --since, --from-id or --all; those that were consumed already then arrive again, under the same id"
		}
		return nil, &WindowError{of.Table.Name, "stream " + of.Stream.Name + " removes consumed messages: a missing message may have been delivered", fix}
	}

	order, unordered := sql.Order()
	t := &table{TableAndStream: of, sql: sql, order: order, ordered: unordered == nil, takenOver: "false"}
	if w.FromID == "" { // an operator who names the first row may want those of the other relay too
		t.takenOver = of.Takeover.Condition(sql)
	}
	t.filter, err = t.readFilter(ctx, tx, w)
	return t, err
}

// isDated reports whether a column is mapped as created_at.
func (t *table) isDated() bool { return t.sql.CreatedName() != "" }

// showsAge reports whether a column tells recent rows from old ones.
func (t *table) showsAge() bool { return t.ordered || t.isDated() }

// identity returns the list for SELECT that identify reads.
func (t *table) identity() string {
	return t.sql.Identity(t.keepsOnlyNewest() || t.filter.aggregate != "")
}

// identify reads the key and the aggregate of a row into ev. It returns false if the row is not of filter.aggregate.
func (t *table) identify(ev *event.Event, row decoder.Tuple) bool {
	_ = t.sql.Binding.Fill(ev, row) // it complains of the other columns, which identity selects as NULL
	return t.filter.aggregate == "" || t.filter.aggregate == string(ev.AggregateType)+"/"+string(ev.AggregateID)
}

// readOrderValues returns the values of the order columns in the row with an id. Several rows can share an id, and a key (event.AppendKey)
// chooses among them; with "", any of them will do. The error is pgx.ErrNoRows if there is no such row, or if its first value is NULL.
func (t *table) readOrderValues(ctx context.Context, tx pgx.Tx, id, key string) (orderValues []string, err error) {
	columns := t.order.PublishingKeys()
	sql := "SELECT " + strings.Join(columns, ", ") + ", " + t.identity() + t.sql.From() + " WHERE " + t.sql.IDIs("$1")

	var ev event.Event
	err = t.sql.Rows(ctx, tx, sql, []any{id}, len(columns), func(row decoder.Tuple, _ outboxsql.Omitted) error {
		t.identify(&ev, row[len(columns):])
		if key == "" || key == string(ev.Key) {
			orderValues = comparableValues(row[:len(columns)])
		}
		return nil
	})
	if err == nil && orderValues == nil {
		err = pgx.ErrNoRows
	}
	return orderValues, err
}
