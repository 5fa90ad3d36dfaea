package backfill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/roworder"
)

// Window selects rows of the tables. Its zero value selects the rows that are not older than the stream's first message.
type Window struct {
	Since, Until time.Time // by the column mapped as created_at; Until is exclusive
	FromID, ToID string    // by the order of the rows that have these ids; both are inclusive
	Aggregate    string    // type/id
	All          bool      // also rows older than the stream's first message
}

// bounded reports whether the window has a start of its own.
func (w *Window) bounded() bool { return w.All || !w.Since.IsZero() || w.FromID != "" }

// WindowError means that rows cannot be selected as requested.
type WindowError struct{ Table, Reason, Fix string }

func (e *WindowError) Error() string { return "select rows of " + e.Table + ": " + e.Reason }

// Hint returns how to fix it.
func (e *WindowError) Hint() string { return e.Fix }

// condition is a Window as SQL, for a table with the alias t.
type condition struct {
	terms []string
	args  []any
}

func (c *condition) add(column, operator, value string) {
	c.args = append(c.args, value)
	c.terms = append(c.terms, fmt.Sprintf("t.%s %s $%d", pgx.Identifier{column}.Sanitize(), operator, len(c.args)))
}

// sql returns an expression that is true for selected rows and false for all others.
func (c *condition) sql() string {
	if len(c.terms) == 0 {
		return "true"
	}
	return "coalesce(" + strings.Join(c.terms, " AND ") + ", false)"
}

// side is a table that is being compared.
type side struct {
	Side
	name    string // quoted
	binding *event.Binding
	order   string         // "": no column defines the order
	by      roworder.Order // by that column, else by created_at, else by id
	cond    condition
	// began is when the oldest row was created; zero if no column shows it.
	began time.Time
	// limited means that the stream keeps only the newest messages of a subject.
	limited bool
}

// open reads the table's columns and applies the window. Only a window with ids requires a column that defines the order.
func (s *side) open(ctx context.Context, tx pgx.Tx, w Window) error {
	s.name = s.Table.quoted()
	s.limited = s.Stream != nil && s.Stream.MaxMsgsPerSubject > 0
	columns, err := describe(ctx, tx, s.name)
	if err != nil {
		return err
	}
	if s.Stream != nil && s.Stream.Retention != jetstream.LimitsPolicy {
		return &WindowError{
			s.Table.Name, "stream " + s.Stream.Name + " removes consumed messages: a missing message may have been delivered",
			"compare with a mirror of the stream that has retention limits",
		}
	}
	if s.binding, err = s.Table.BindColumns(columns); err != nil {
		return err
	}
	none := (*OrderError)(nil)
	if s.order, err = s.Table.Order(s.binding); err != nil && !errors.As(err, &none) {
		return err
	}
	if s.by, err = roworder.Read(ctx, tx, s.Table.Name, cmp.Or(s.order, s.binding.CreatedAtColumn(), s.binding.IDColumn()), s.binding); err != nil {
		return err
	}
	if s.Table.PublishedAt != "" {
		s.cond.terms = append(s.cond.terms, column(s.Table.PublishedAt)+" IS NOT NULL")
	}
	return s.choose(ctx, tx, w)
}

// Check returns an error if a replay could not find the rows that a stream lacks: because of row security, a window that the
// table does not support, or because no column shows which rows are recent.
func Check(ctx context.Context, tx pgx.Tx, s Side, w Window) error {
	opened := &side{Side: s}
	err := opened.open(ctx, tx, w)
	if err == nil && opened.order == "" && opened.binding.CreatedAtColumn() == "" && !w.bounded() {
		err = &WindowError{s.Table.Name, "no column shows which are recent", "--all compares every row with the stream"}
	}
	if err != nil {
		return fmt.Errorf("compare table %s: %w", s.Table.Name, err)
	}
	return nil
}

// choose sets the condition for a window.
func (s *side) choose(ctx context.Context, tx pgx.Tx, w Window) error {
	created := s.binding.CreatedAtColumn()
	if created != "" {
		oldest := "SELECT coalesce(min(" + pgx.Identifier{created}.Sanitize() + ")::timestamptz, now()) FROM " + s.name
		if err := tx.QueryRow(ctx, oldest).Scan(&s.began); err != nil {
			return err
		}
	} else if !w.Since.IsZero() || !w.Until.IsZero() {
		return &WindowError{s.Table.Name, "no column shows when they were created", "map one as columns.created_at, or select them by id"}
	}
	if !w.Since.IsZero() {
		s.cond.add(created, ">=", w.Since.UTC().Format(time.RFC3339Nano))
	}
	if !w.Until.IsZero() {
		s.cond.add(created, "<", w.Until.UTC().Format(time.RFC3339Nano))
	}
	for _, end := range []struct{ id, operator string }{{w.FromID, ">="}, {w.ToID, "<="}} {
		if end.id == "" {
			continue
		}
		place, err := s.placeOf(ctx, tx, end.id)
		if err != nil {
			return err
		}
		s.cond.add(s.order, end.operator, place)
	}
	return s.chooseAggregate(w.Aggregate)
}

func (s *side) chooseAggregate(name string) error {
	if name == "" {
		return nil
	}
	typ, id, ok := strings.Cut(name, "/")
	if !ok {
		return &WindowError{s.Table.Name, fmt.Sprintf("aggregate %q is not of the form type/id", name), "write it as order/1001"}
	}
	typeColumn, idColumn := s.binding.AggregateColumns()
	switch {
	case typeColumn != "":
		s.cond.add(typeColumn, "=", typ)
	case typ != string(s.binding.Collection()):
		s.cond.terms = append(s.cond.terms, "false")
	}
	s.cond.add(idColumn, "=", id)
	return nil
}

func (s *side) isID(c event.Column) bool { return c.Name == s.binding.IDColumn() }

// placeOf returns the value of the order column in the row that has an id.
func (s *side) placeOf(ctx context.Context, tx pgx.Tx, id string) (string, error) {
	if s.order == "" {
		return "", &WindowError{s.Table.Name, "no column defines their order", "select them by time"}
	}
	place, err := s.lookUpPlace(ctx, tx, id, nil)
	if errors.Is(err, pgx.ErrNoRows) || notOfType(err) {
		return "", &WindowError{s.Table.Name, "there is no row with id " + id, "use the id of an existing row, or select them by time"}
	}
	return place, err
}

// lookUpPlace does the same for the row that has an id and, unless that is nil, matches. The error is pgx.ErrNoRows if there is
// none.
func (s *side) lookUpPlace(ctx context.Context, tx pgx.Tx, id string, matches func(key, aggregateID []byte) bool) (place string, err error) {
	_, aggregateID := s.binding.AggregateColumns()
	sql := fmt.Sprintf("SELECT %s, %s::text, %s FROM %s AS t WHERE %s = $1", s.idAndCreated(), column(s.order), column(aggregateID), s.name, column(s.binding.IDColumn()))
	err = readRows(ctx, tx, sql, []any{id}, func(row decoder.Tuple) error {
		if matches == nil || matches(s.binding.AppendKey(nil, row[0].Data, row[1].Data), row[3].Data) {
			place = string(row[2].Data)
		}
		return nil
	})
	if err == nil && place == "" {
		err = pgx.ErrNoRows
	}
	return place, err
}
