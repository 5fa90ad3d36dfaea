// Package records reads and writes the records that NATS holds about a source and its outboxes. The main ones are:
//
//   - The boundary of an outbox describes the rows that the slot has not sent, or may not have sent. tidegate maintain keeps these rows.
//   - The takeover of an outbox describes the rows that another relay had finished before tidegate's first start. They need no message.
//   - The gap describes the rows that an incident, such as a lost slot, may have left without a message. It is open until it is repaired.
//   - The id record of an outbox says from which table and columns its message ids are made.
//   - The record of verification says how far package selfcheck has compared an outbox with its stream, and which rows it found missing.
//
// Each is a kvrecord.Record. Its Step tells an operator what to do if the stored value is damaged. The damaged value may have listed any
// row as unsent, so a Step must never make a row count as sent.
package records

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Store reads the records that NATS holds about one source: its kind and owner, its gap, takeovers and boundaries, and its parked rows.
type Store struct {
	source *source.Source
	conn   *publish.Conn
	// sql is the connection to PostgreSQL on which the store reads the rows that another relay has finished, to record a takeover. It is
	// nil unless ReadingOn has set it, and each such read then opens its own.
	sql *pgx.Conn
}

// Of returns the Store for the records of src in the NATS server of conn. It reads nothing yet.
func Of(src *source.Source, conn *publish.Conn) Store { return Store{source: src, conn: conn} }

// Writer is a Store that also writes. It checks the start lock before each write.
type Writer struct {
	Store
	lock *slotlock.Lock
}

// Under returns the Writer for a process that holds lock, which may be slotlock.None.
func (s Store) Under(lock *slotlock.Lock) Writer { return Writer{s, lock} }

func (s Store) sourceName() string { return s.source.Config.Source.Name }

// read returns the value of a record, or the zero value if it has none. It is for a caller that will not write, and so needs no
// version.
func read[T any](ctx context.Context, conn *publish.Conn, record kvrecord.Record[T]) (T, error) {
	value, _, err := record.Read(ctx, conn)
	return value, errorpolicy.FromNATS(err)
}
