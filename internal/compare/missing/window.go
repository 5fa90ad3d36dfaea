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

// side is a table that is being compared.
type side struct {
	TableAndStream
	t     *outboxsql.Table
	order outboxsql.Order
	// ordered means that order is more than a guess.
	ordered bool
	// before is the condition for the rows of the Takeover.
	before string
	// terms holds the conditions for the rows of the window, and recent the one for those that are not older than the stream.
	terms  []string
	recent string
	// ahead is how much later than its insert a row may be dated.
	ahead time.Duration
	// ageless means that nothing shows whether a row is older than the stream's first message.
	ageless bool
	// aggregate is the type/id of the selected rows, if terms cannot tell them from others.
	aggregate string
	// candidate is the condition for the rows that a gap may have left unpublished, and certain for those that were not published before
	// it. exact means that transaction ids select the candidates.
	candidate, certain string
	exact              bool
	// unsent is the condition for the rows that the slot has not sent, and unproven for those about which nothing is known.
	unsent, unproven string
	// listed says for each origin whether the table has such a row.
	listed  [3]bool
	lacking lacking
	// began is when the oldest row was created. It is nil until isBeforeOldestRow has needed it.
	began *time.Time
	// expired is the condition for the rows that are older than a stream which has removed messages.
	expired string
	unread  unread
	// heldFrom is Comparison.HeldFrom.
	heldFrom uint64
	// limited means that the stream keeps only the newest messages of a subject.
	limited bool
	// edge is nil if every selected row must have a message.
	edge *edge
}

// open reads the table's columns and applies the window. Only a window with ids requires a column that defines the order.
func (s *side) open(ctx context.Context, tx pgx.Tx, w Window) error {
	s.limited = s.Stream != nil && s.Stream.MaxMsgsPerSubject > 0
	var err error
	if s.t, err = outboxsql.OpenToRead(ctx, tx, s.Table); err != nil {
		return err
	}
	acceptsRepeats := w.Recovery || (s.Replay && w.Bounded())
	if s.RemovesConsumed() && !acceptsRepeats {
		fix := "compare with a mirror of the stream that has retention limits"
		if s.Replay {
			fix = "run tidegate recover, or select the rows with --since, --from-id or --all; those that were consumed already then arrive again, under the same id"
		}
		return &WindowError{s.Table.Name, "stream " + s.Stream.Name + " removes consumed messages: a missing message may have been delivered", fix}
	}
	s.candidate, s.certain = "false", "false"
	s.order, err = s.t.Order()
	s.ordered = err == nil
	s.before = "false"
	if w.FromID == "" {
		s.before = s.t.Before(s.Takeover)
	}
	s.recent = "true"
	s.expired = "false"
	return s.choose(ctx, tx, w)
}

// selects returns the condition for the selected rows.
func (s *side) selects() string {
	return outboxsql.And(s.published(), "("+s.before+") IS NOT TRUE", outboxsql.And(s.terms...), s.recent)
}

// published returns the condition for rows that should have a message.
func (s *side) published() string {
	if s.t.Marks {
		return outboxsql.And(s.t.Done(), s.t.IsDue())
	}
	return outboxsql.And(s.t.Ours(), s.t.IsDue())
}

// showsAge reports whether a column tells recent rows from old ones.
func (s *side) showsAge() bool { return s.ordered || s.t.CreatedName() != "" }

// Check returns an error if a replay could not find the rows that a stream lacks: because of row security, a window that the
// table does not support, or because no column shows which rows are recent.
func Check(ctx context.Context, tx pgx.Tx, s TableAndStream, w Window) error {
	opened := &side{TableAndStream: s}
	err := opened.open(ctx, tx, w)
	selectsRecent := !w.Bounded() && !w.Recovery
	if err == nil && selectsRecent && !opened.showsAge() {
		err = &WindowError{s.Table.Name, "no column shows which are recent", "--all compares every row with the stream"}
	}
	if err != nil {
		return fmt.Errorf("compare table %s: %w", s.Table.Name, err)
	}
	return nil
}

// CheckWindow returns an error if a comparison would refuse the window.
func CheckWindow(ctx context.Context, tx pgx.Tx, s TableAndStream, w Window) error {
	if err := (&side{TableAndStream: s}).open(ctx, tx, w); err != nil {
		return fmt.Errorf("compare table %s: %w", s.Table.Name, err)
	}
	return nil
}

// choose sets the condition for a window.
func (s *side) choose(ctx context.Context, tx pgx.Tx, w Window) error {
	byTime := !w.Since.IsZero() || !w.Until.IsZero()
	if byTime && s.t.CreatedName() == "" {
		return &WindowError{s.Table.Name, "no column shows when they were created", "map one as columns.created_at, or select them by id"}
	}
	if w.Table != "" && w.Table != s.Table.Name {
		s.terms = append(s.terms, "false")
		return nil
	}
	if !w.Since.IsZero() {
		s.terms = append(s.terms, s.t.Ready(">=", w.Since))
	}
	if !w.Until.IsZero() {
		s.terms = append(s.terms, s.t.Ready("<", w.Until))
	}
	for _, end := range []struct{ id, operator string }{{w.FromID, ">="}, {w.ToID, "<="}} {
		if end.id == "" {
			continue
		}
		orderValues, err := s.orderValuesOf(ctx, tx, end.id)
		if err != nil {
			return err
		}
		s.terms = append(s.terms, s.order.Compare(end.operator, orderValues))
	}
	return s.chooseAggregate(w.Aggregate)
}

func (s *side) chooseAggregate(name string) error {
	if name == "" {
		return nil
	}
	if !strings.Contains(name, "/") {
		return &WindowError{s.Table.Name, fmt.Sprintf("aggregate %q is not of the form type/id", name), "write it as order/1001"}
	}
	condition, exact := s.t.OfAggregateNamed(name)
	s.terms = append(s.terms, condition)
	if !exact {
		s.aggregate = name
	}
	return nil
}

// identity returns the list for SELECT that identify reads.
func (s *side) identity() string { return s.t.Identity(s.limited || s.aggregate != "") }

// identify reads the key and the aggregate of a row into ev. It returns false if the window selects another aggregate.
func (s *side) identify(ev *event.Event, row decoder.Tuple) bool {
	_ = s.t.Binding.Fill(ev, row) // the other columns are NULL
	return s.aggregate == "" || s.aggregate == string(ev.AggregateType)+"/"+string(ev.AggregateID)
}

// orderValuesOf returns the values of the order columns in the row that has an id.
func (s *side) orderValuesOf(ctx context.Context, tx pgx.Tx, id string) ([]string, error) {
	if !s.ordered {
		return nil, &WindowError{s.Table.Name, "no column defines their order", "select them by time"}
	}
	orderValues, err := s.readOrderValues(ctx, tx, id, nil)
	if errors.Is(err, pgx.ErrNoRows) || outboxsql.NotOfType(err) {
		return nil, &WindowError{s.Table.Name, "there is no row with id " + id, "use the id of an existing row, or select them by time. With several outboxes, write schema.table:id"}
	}
	return orderValues, err
}

// readOrderValues does the same for the row that has an id and, unless that is nil, matches. The error is pgx.ErrNoRows if there is
// none.
func (s *side) readOrderValues(ctx context.Context, tx pgx.Tx, id string, matches func(key, aggregateID []byte) bool) (orderValues []string, err error) {
	keys := s.order.PublishingKeys()
	sql := "SELECT " + strings.Join(keys, ", ") + ", " + s.identity() + s.t.From() + " WHERE " + s.t.ID() + " = $1"
	var ev event.Event
	err = s.t.Rows(ctx, tx, sql, []any{id}, len(keys), func(row decoder.Tuple, _ outboxsql.Omitted) error {
		s.identify(&ev, row[len(keys):])
		if matches != nil && !matches(ev.Key, ev.AggregateID) {
			return nil
		}
		orderValues = comparableValues(row[:len(keys)])
		return nil
	})
	if err == nil && orderValues == nil {
		err = pgx.ErrNoRows
	}
	return orderValues, err
}
