package missing

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// Window selects rows of the tables. Its zero value selects the rows that are not older than the stream's first message.
type Window struct {
	// Since and Until apply to the column mapped as created_at, or to the due time if that is later. Until is exclusive.
	Since, Until time.Time
	// FromID and ToID name the first and the last selected row, in the table's order.
	FromID, ToID string
	// Unordered allows FromID and ToID in a table whose order is only guessed.
	Unordered bool
	// Table, if set, leaves out the rows of other tables.
	Table string
	// Aggregate, if set, leaves out the rows of other aggregates. Its form is type/id.
	Aggregate string
	// All also selects the rows that are older than the stream's first message.
	All bool
	// Recovery selects only rows whose absence is known to be a fault: those of the gap, and those after the table's first message. From a
	// stream that removes consumed messages, it selects those of the gap alone.
	Recovery bool
	// Doubtful also selects the rows of the gap that would be left out.
	Doubtful bool
}

// Bounded reports whether the window has a start of its own.
func (w *Window) Bounded() bool { return w.All || !w.Since.IsZero() || w.FromID != "" }

// IsOpenEnded reports whether the window selects every row from its start on.
func (w *Window) IsOpenEnded() bool {
	return w.Until.IsZero() && w.ToID == "" && w.Aggregate == "" && w.Table == ""
}

// IsUnrestricted reports whether the window has neither a start, nor an end, nor a filter.
func (w *Window) IsUnrestricted() bool { return !w.Bounded() && w.IsOpenEnded() }

// concerns reports whether the window can have rows of an aggregate in a table.
func (w *Window) concerns(table, aggregateType, aggregateID string) bool {
	if w.Table != "" && w.Table != table {
		return false
	}
	return w.Aggregate == "" || w.Aggregate == aggregateType+"/"+aggregateID
}

// spans reports whether a time is between Since and Until.
func (w *Window) spans(at time.Time) bool {
	return !at.Before(w.Since) && (w.Until.IsZero() || at.Before(w.Until))
}

// WindowError means that rows cannot be selected as requested.
type WindowError struct{ Table, Reason, Fix string }

func (e *WindowError) Error() string { return "select rows of " + e.Table + ": " + e.Reason }

// Hint returns how to fix it.
func (e *WindowError) Hint() string { return e.Fix }

// filter is a Window, applied to one table.
type filter struct {
	// rows is the SQL condition for the rows in the window.
	rows string
	// narrows means that the window names times, ids, an aggregate or another table.
	narrows bool
	// aggregate is the window's type/id if SQL cannot test it, as when it is inside a JSON column. table.identify tests it then.
	aggregate string
}

// readFilter applies a window to the table. It reads the rows that FromID and ToID name.
func (t *table) readFilter(ctx context.Context, tx pgx.Tx, w Window) (filter, error) {
	byTime := !w.Since.IsZero() || !w.Until.IsZero()
	if byTime && !t.isDated() {
		return filter{}, &WindowError{t.Table.Name, "no column shows when they were created", "map one as columns.created_at, or select them by id"}
	}
	if w.Table != "" && w.Table != t.Table.Name {
		return filter{rows: "false", narrows: true}, nil
	}

	var terms []string
	if !w.Since.IsZero() {
		terms = append(terms, t.sql.Times().Ready(">=", w.Since))
	}
	if !w.Until.IsZero() {
		terms = append(terms, t.sql.Times().Ready("<", w.Until))
	}

	for _, end := range []struct{ id, operator string }{{w.FromID, ">="}, {w.ToID, "<="}} {
		if end.id == "" {
			continue
		}
		if !t.ordered && !w.Unordered {
			return filter{}, &WindowError{t.Table.Name, "no column defines their order", "select them by time"}
		}
		orderValues, err := t.readWindowEnd(ctx, tx, end.id)
		if err != nil {
			return filter{}, err
		}
		terms = append(terms, t.order.Compare(end.operator, orderValues))
	}

	var untested string
	if w.Aggregate != "" {
		if !strings.Contains(w.Aggregate, "/") {
			return filter{}, &WindowError{t.Table.Name, fmt.Sprintf("aggregate %q is not of the form type/id", w.Aggregate), "write it as order/1001"}
		}
		condition, exact := t.sql.Aggregate().IsNamed(w.Aggregate)
		terms = append(terms, condition)
		if !exact {
			untested = w.Aggregate
		}
	}
	return filter{rows: outboxsql.And(terms...), narrows: len(terms) > 0, aggregate: untested}, nil
}

// readWindowEnd returns the values of the order columns in the row that FromID or ToID names.
func (t *table) readWindowEnd(ctx context.Context, tx pgx.Tx, id string) ([]string, error) {
	orderValues, err := t.readOrderValues(ctx, tx, id, "")
	if errors.Is(err, pgx.ErrNoRows) || outboxsql.NotOfType(err) {
		return nil, &WindowError{t.Table.Name, "there is no row with id " + id, "use the id of an existing row, or select them by time. With several outboxes, write schema.table:id"}
	}
	return orderValues, err
}

// CheckReplay returns an error if a replay could not find the rows that a stream lacks: because of row security, a window that the
// table does not support, or because no column shows which rows are recent.
func CheckReplay(ctx context.Context, tx pgx.Tx, s TableAndStream, w Window) error {
	t, err := openTable(ctx, tx, s, w)
	selectsRecent := !w.Bounded() && !w.Recovery
	if err == nil && selectsRecent && !t.showsAge() {
		err = &WindowError{s.Table.Name, "no column shows which are recent", "--all compares every row with the stream"}
	}
	if err != nil {
		return fmt.Errorf("compare table %s: %w", s.Table.Name, err)
	}
	return nil
}

// CheckWindow returns an error if a comparison would refuse the window.
func CheckWindow(ctx context.Context, tx pgx.Tx, s TableAndStream, w Window) error {
	if _, err := openTable(ctx, tx, s, w); err != nil {
		return fmt.Errorf("compare table %s: %w", s.Table.Name, err)
	}
	return nil
}

// EachKey calls each with the keys (event.AppendKey) of the rows in a window, in the table's order. It leaves out the rows that are pending
// or another relay's, and reads no stream. CountDoneBefore counts the other relay's rows.
func EachKey(ctx context.Context, tx pgx.Tx, of TableAndStream, w Window, each func(key string) error) error {
	t, err := openTable(ctx, tx, of, w)
	if err == nil {
		var ev event.Event
		err = t.sql.Rows(ctx, tx, t.windowQuery(), nil, 0, func(row decoder.Tuple, _ outboxsql.Omitted) error {
			if !t.identify(&ev, row) {
				return nil
			}
			return each(string(ev.Key))
		})
	}
	if err != nil {
		return fmt.Errorf("select rows of %s: %w", of.Table.Name, err)
	}
	return nil
}
