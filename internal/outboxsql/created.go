package outboxsql

import (
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
)

// Times builds the SQL for when a row was created, and for when it is due.
type Times struct {
	// created and due name columns. Each is "" if there is none.
	created, due         string
	createdType, dueType uint32
	// zone is Spec.TimeZone.
	zone string
}

// Times returns the table's columns of time.
func (t *Table) Times() Times {
	created := t.CreatedName()
	return Times{created, t.Due, t.TypeOf(created), t.TypeOf(t.Due), t.TimeZone}
}

// markTime returns the time with which a row is marked. The function now() would not do: a batch can read rows that were created after
// its transaction began. Nor does the time precede a created_at that is a little ahead, because of rounding or the application's clock.
func (t Times) markTime() string {
	const now = "statement_timestamp()"
	if t.created == "" {
		return now
	}
	created := t.CreatedAt()
	return "greatest(" + now + ", CASE WHEN " + created + " < " + now + " + interval '1 minute' THEN " + created + " END)"
}

// now returns markTime as a value for a column. Without a zone, it is written as created_at is read.
func (t *Table) now(column string) string {
	if t.TypeOf(column) == pgtype.TimestampOID {
		return t.Times().markTime() + t.inZone()
	}
	return t.Times().markTime()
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

// CreatedInMillis reports whether the column of created_at holds milliseconds since 1970.
func (t Times) CreatedInMillis() bool { return isInteger(t.createdType) }

// CreatedWithoutZone reports whether that column is a timestamp whose time zone has to be assumed.
func (t Times) CreatedWithoutZone() bool { return t.createdType == pgtype.TimestampOID }

// CreatedAt returns when a row was created, as a timestamptz. It is NULL if no column shows that.
func (t Times) CreatedAt() string { return t.asTime(Column(t.created)) }

// Oldest returns the aggregate expression for the earliest ReadyAt. Without a due column, it can use an index.
func (t Times) Oldest() string {
	if t.due != "" {
		return "min(" + t.ReadyAt() + ")"
	}
	return t.asTime("min(" + Column(t.created) + ")")
}

func timestamptz(at time.Time) string {
	return Literal(at.UTC().Format(time.RFC3339Nano)) + "::timestamptz"
}

func (t Times) asTime(value string) string {
	switch {
	case t.CreatedInMillis():
		return millisAsTime(value)
	case t.CreatedWithoutZone():
		return "(" + value + AtZone(t.zone) + ")"
	}
	return value + "::timestamptz"
}

// millisAsTime converts milliseconds since 1970. A value out of range becomes NULL, because to_timestamp would fail.
func millisAsTime(value string) string {
	return "CASE WHEN " + value + " BETWEEN -62135596800000 AND 253402300799999 THEN to_timestamp(" + value + " / 1000.0) END"
}

// Created returns the condition that compares CreatedAt with a time. It can use an index.
func (t Times) Created(operator string, at time.Time) string {
	value := timestamptz(at)
	switch {
	case t.CreatedInMillis():
		value = strconv.FormatInt(at.UnixMilli(), 10)
	case t.CreatedWithoutZone():
		value = "(" + value + AtZone(t.zone) + ")"
	}
	return Column(t.created) + " " + operator + " " + value
}
