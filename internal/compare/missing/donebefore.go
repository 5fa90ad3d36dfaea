package missing

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// DoneBefore describes the rows of a window that EachKey leaves out, because the old relay had sent them before the first start.
type DoneBefore struct {
	Table string
	Rows  int64
	// FromID is the id of the window's first row, or "" if no row can be named. As Window.FromID, it adds Included of the Rows to the
	// window. The other rows have no place in the table's order, as with NULL in the order column.
	FromID   string
	Included int64
	// Unordered means that FromID needs Window.Unordered.
	Unordered bool
}

// CountDoneBefore counts the old relay's rows in a window, and finds the id that includes them. It reads no stream.
func CountDoneBefore(ctx context.Context, tx pgx.Tx, of TableAndStream, w Window) (DoneBefore, error) {
	done := DoneBefore{Table: of.Table.Name}
	t, err := openTable(ctx, tx, of, w)
	if err == nil && t.takenOver != "false" {
		err = t.readDoneBefore(ctx, tx, &done)
	}
	if err != nil {
		return done, fmt.Errorf("count the old relay's rows of %s: %w", of.Table.Name, err)
	}
	return done, nil
}

// readDoneBefore sets done.Rows. It sets the fields about FromID only if a row can be named, and leaves them zero otherwise.
func (t *table) readDoneBefore(ctx context.Context, tx pgx.Tx, done *DoneBefore) (err error) {
	leftOut := outboxsql.And(t.publishedRows(), t.takenOver, t.filter.rows)
	if done.Rows, err = t.countRows(ctx, tx, leftOut); err != nil || done.Rows == 0 {
		return err
	}

	var id string
	var orderValues []string
	if err = tx.QueryRow(ctx, t.firstIDQuery()).Scan(&id); err == nil {
		orderValues, err = t.readOrderValues(ctx, tx, id, "") // as Window.FromID would read them
	}
	if errors.Is(err, pgx.ErrNoRows) { // no row has an id and a place in the order, or the first one shares its id with a row that has no place
		return nil
	}
	if err != nil {
		return err
	}

	done.FromID, done.Unordered = id, !t.ordered
	done.Included, err = t.countRows(ctx, tx, outboxsql.And(leftOut, t.order.Compare(">=", orderValues)))
	return err
}

// firstIDQuery returns the statement that reads the id of the window's first row, which may be the old relay's or ours.
func (t *table) firstIDQuery() string {
	keys := t.order.PublishingKeys()
	id := t.sql.ID() + "::text"
	where := outboxsql.And(t.publishedRows(), t.filter.rows, id+" <> ''", keys[0]+" IS NOT NULL")
	return "SELECT " + id + t.sql.From() + " WHERE " + where + " ORDER BY " + strings.Join(keys, " NULLS FIRST, ") + " NULLS FIRST LIMIT 1"
}

// countRows counts the rows that meet a condition and are of the window's aggregate.
func (t *table) countRows(ctx context.Context, tx pgx.Tx, condition string) (n int64, err error) {
	from := t.sql.From() + " WHERE " + condition
	if t.filter.aggregate == "" {
		err = tx.QueryRow(ctx, "SELECT count(*)"+from).Scan(&n)
		return n, err
	}

	var ev event.Event
	err = t.sql.Rows(ctx, tx, "SELECT "+t.identity()+from, nil, 0, func(row decoder.Tuple, _ outboxsql.Omitted) error {
		if t.identify(&ev, row) {
			n++
		}
		return nil
	})
	return n, err
}
