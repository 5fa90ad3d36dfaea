package records

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// UndoneHint tells an operator what to do about events whose rows PostgreSQL has lost.
const UndoneHint = "tidegate accept --list lists them. Write their transactions again, or undo their effects in the consumers. " +
	"Then tidegate accept --yes ends this warning"

// PolledWith returns the setting outboxes[].published with which a table was last polled. Its Column is "" if rows were not marked, or if
// nothing is recorded.
func (s Store) PolledWith(ctx context.Context, table string) (outboxsql.PublishedColumn, error) {
	mapping, err := s.MappingOf(ctx, s.sourceName(), table)
	return outboxsql.MarkOf(mapping), err
}

// MappingRecord describes the record of the settings with which a source polls a table. Package poller declares its type T. If an operator
// deletes a damaged record and changes outboxes[].published at the same time, nothing notices that change. The Step warns of that.
func MappingRecord[T any](name, table string) kvrecord.Record[T] {
	key := parking.MappingKey(name, table)
	return kvrecord.Record[T]{
		Key: key, Table: table, Holds: "the record of the mapping with which " + table + " is polled",
		Step: "make sure that all instances have the outboxes[].published with which the table was last polled, and run: " + kvrecord.DeleteCommand(key),
	}
}

// StreamRecord describes the record of what a stream has acknowledged to a polling source. Package poller declares its type T. Once an
// operator has deleted a damaged record, the bridge may not notice that the stream lost messages before. So the Step asks for tidegate
// verify.
func StreamRecord[T any](name, stream string) kvrecord.Record[T] {
	key := parking.StreamRecordKey(name, stream)
	return kvrecord.Record[T]{
		Key: key, Holds: "the record of what stream " + stream + " has acknowledged",
		Step: "delete it, and then let tidegate verify look for rows that the stream has lost: " + kvrecord.DeleteCommand(key),
	}
}

// MappingOf returns the mapping with which the source called name has last polled a table. That may be another source than this one.
// It is "" if none is recorded.
func (s Store) MappingOf(ctx context.Context, name, table string) (string, error) {
	record := MappingRecord[struct{ Mapping string }](name, table)
	if name != s.sourceName() { // another source's damaged record must not count as one that only pauses an outbox of ours
		record.Table = ""
	}
	polled, err := read(ctx, s.conn, record)
	return polled.Mapping, err
}

// MarkOf returns the last message that a stream has acknowledged to the polling source called name, which may be another than this
// one. It is zero if none is recorded.
func (s Store) MarkOf(ctx context.Context, name, stream string) (publish.Mark, error) {
	last, err := read(ctx, s.conn, StreamRecord[struct{ Mark publish.Mark }](name, stream))
	return last.Mark, err
}
