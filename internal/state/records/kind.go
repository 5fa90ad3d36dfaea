package records

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// switchPage explains how to change source.kind.
const switchPage = "docs/polling.md#switch"

// CheckKind returns an *exitcode.Error if the source was published with the other source.kind before. A slot and polling do not share their
// progress, so rows would be stored twice. A slot leaves a checkpoint in NATS, and polling leaves a record. An operator who switches
// deletes them.
func (r Store) CheckKind(ctx context.Context) error {
	name := r.sourceName()
	refuse := func(was string, at time.Time, former string) error {
		return &exitcode.Error{
			Code: exitcode.Usage,
			Err: fmt.Errorf("start source %q with source.kind: %s: %s %s, so its rows would be stored twice",
				name, r.source.Config.Source.Kind, was, at.UTC().Format(time.DateTime)),
			Hint: "set source.kind: " + former + ", or another source.name; to switch, follow " + switchPage,
		}
	}
	record, err := readPolledRecord(ctx, r.conn, name)
	switch {
	case err != nil:
		return errorpolicy.FromNATS(err)
	case IsPolled(record) && !r.source.Polls():
		return refuse("it is polled since", record.At, "poll")
	case IsPolled(record) || !r.source.Polls():
		return nil // the checkpoint was looked for before the record was written. A server takes 0.7 s to answer that there is none.
	}
	cp, err := r.conn.ReadCheckpoint(ctx, name)
	if err != nil || cp == nil {
		return errorpolicy.FromNATS(err)
	}
	return refuse("slot "+cp.Identity.Slot+" has published it until", cp.WrittenAt, "wal")
}

// MarkPolled records in NATS that the source is polled.
func (r Store) MarkPolled(ctx context.Context) error {
	record, err := readPolledRecord(ctx, r.conn, r.sourceName())
	if err != nil || IsPolled(record) {
		return errorpolicy.FromNATS(err)
	}
	revision := uint64(0)
	if record != nil {
		revision = record.Seq
	}
	_, err = r.conn.Put(ctx, parking.PolledKey(r.sourceName()), nil, revision)
	if errors.Is(err, publish.ErrChanged) { // by another instance, for the same reason
		return nil
	}
	return errorpolicy.FromNATS(err)
}

// CheckPolledFormat returns an error if a newer tidegate has changed the format of a polling source's state.
func (r Store) CheckPolledFormat(ctx context.Context) error {
	_, err := readPolledRecord(ctx, r.conn, r.sourceName())
	return errorpolicy.FromNATS(err)
}

// polledFormat is the format of a polling source's state. Its record is empty; that of a later format is {"version": n}.
const polledFormat = 2

// readPolledRecord returns the entry that MarkPolled has written, nil if there is none. A record of a newer format is an error.
func readPolledRecord(ctx context.Context, conn *publish.Conn, source string) (*publish.Message, error) {
	record, err := conn.Get(ctx, parking.PolledKey(source))
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return nil, nil
	}
	var format struct{ Version int }
	if record != nil && json.Unmarshal(record.Data, &format) == nil && format.Version > polledFormat {
		return nil, parking.Newer(record.Key(), fmt.Sprintf("version %d", format.Version))
	}
	return record, err
}

// IsPolled reports whether the record exists, and was not deleted.
func IsPolled(record *publish.Message) bool {
	return record != nil && record.Header.Get("KV-Operation") == ""
}

// NeverPolled reports whether no instance has begun to poll the source.
func (r Store) NeverPolled(ctx context.Context) (bool, error) {
	record, err := readPolledRecord(ctx, r.conn, r.sourceName())
	return !IsPolled(record), errorpolicy.FromNATS(err)
}
