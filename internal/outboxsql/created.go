package outboxsql

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/event"
)

// ServerZone is SQL for the name of the default time zone of the session's role, database or server.
const ServerZone = "(SELECT reset_val FROM pg_settings WHERE name = 'TimeZone')"

// inZone converts between timestamp and timestamptz in the table's zone. Messages always use ServerZone, so that their bytes stay the same
// when a zone is configured.
func (s Spec) inZone() string {
	if s.TimeZone == "" {
		return " AT TIME ZONE " + ServerZone
	}
	return " AT TIME ZONE " + Literal(s.TimeZone)
}

// checkZone refuses a configured zone that the server does not know.
func (t *Table) checkZone(ctx context.Context, q Querier) error {
	if t.TimeZone == "" {
		return nil
	}
	var at time.Time
	err := q.QueryRow(ctx, "SELECT now()"+t.inZone()).Scan(&at)
	if NotOfType(err) {
		reason := "PostgreSQL does not know the time_zone " + t.TimeZone + ": write a name from pg_timezone_names"
		return &event.SchemaError{Table: t.Name, Column: cmp.Or(t.Due, t.CreatedName()), Reason: reason}
	}
	if err != nil {
		return fmt.Errorf("check time_zone of %s: %w", t.Name, err)
	}
	return nil
}

// markTime returns the time with which a row is marked. The function now() would not do: a batch can read rows that were created after
// its transaction began. Nor does the time precede a created_at that is a little ahead, because of rounding or the application's clock.
func (t *Table) markTime() string {
	const now = "statement_timestamp()"
	if t.CreatedName() == "" {
		return now
	}
	created := t.CreatedAt()
	return "greatest(" + now + ", CASE WHEN " + created + " < " + now + " + interval '1 minute' THEN " + created + " END)"
}

// now returns markTime as a value for a column. Without a zone, it is written as created_at is read.
func (t *Table) now(column string) string {
	if t.TypeOf(column) == pgtype.TimestampOID {
		return t.markTime() + t.inZone()
	}
	return t.markTime()
}

// CreatedName returns the name of the column that shows when a row was created, or "".
func (t *Table) CreatedName() string {
	if name := t.Binding.CreatedAtColumn(); t.Has(name) {
		return name
	}
	return ""
}

// ReusesIDs reports whether message ids consist only of a number, which a restored sequence gives out again.
func (t *Table) ReusesIDs() bool { return t.CreatedName() == "" && isInteger(t.TypeOf(t.IDName())) }

// CreatedInMillis reports whether that column holds milliseconds since 1970.
func (t *Table) CreatedInMillis() bool { return isInteger(t.TypeOf(t.CreatedName())) }

// CreatedWithoutZone reports whether that column is a timestamp whose time zone has to be assumed.
func (t *Table) CreatedWithoutZone() bool { return t.TypeOf(t.CreatedName()) == pgtype.TimestampOID }

// CreatedAt returns when a row was created, as a timestamptz. It is NULL if no column shows that.
func (t *Table) CreatedAt() string { return t.asTime(Column(t.CreatedName())) }

// Oldest returns the aggregate expression for the earliest ReadyAt. Without a due column, it can use an index.
func (t *Table) Oldest() string {
	if t.Due != "" {
		return "min(" + t.ReadyAt() + ")"
	}
	return t.asTime("min(" + Column(t.CreatedName()) + ")")
}

func timestamptz(at time.Time) string {
	return Literal(at.UTC().Format(time.RFC3339Nano)) + "::timestamptz"
}

func (t *Table) asTime(value string) string {
	switch {
	case t.CreatedInMillis(): // to_timestamp fails for a value out of range
		return "CASE WHEN " + value + " BETWEEN -62135596800000 AND 253402300799999 THEN to_timestamp(" + value + " / 1000.0) END"
	case t.CreatedWithoutZone():
		return "(" + value + t.inZone() + ")"
	}
	return value + "::timestamptz"
}

// Created returns the condition that compares CreatedAt with a time. It can use an index.
func (t *Table) Created(operator string, at time.Time) string {
	value := timestamptz(at)
	switch {
	case t.CreatedInMillis():
		value = strconv.FormatInt(at.UnixMilli(), 10)
	case t.CreatedWithoutZone():
		value = "(" + value + t.inZone() + ")"
	}
	return Column(t.CreatedName()) + " " + operator + " " + value
}
