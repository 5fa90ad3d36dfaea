package records

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// switchPage is the section of the manual that explains how to change source.kind.
const switchPage = "docs/polling.md#switch"

// CheckKind returns an *exitcode.Error if the source was published with the other source.kind before. A slot and polling do not share their
// progress. For example, a slot marks no rows, so a poller would publish them all again.
//
// A slot leaves a checkpoint in NATS, and polling leaves a record. An operator who switches on purpose deletes that. The checkpoint of a
// first start that failed before it had a slot does not count.
func (s Store) CheckKind(ctx context.Context) error {
	name := s.sourceName()
	refuse := func(was string, at time.Time, former string) error {
		return &exitcode.Error{
			Code: exitcode.Usage,
			Err: fmt.Errorf("start source %q with source.kind: %s: %s %s, so its rows would be stored twice",
				name, s.source.Config.Source.Kind, was, at.UTC().Format(time.DateTime)),
			Hint: "set source.kind: " + former + ", or another source.name; to switch, follow " + switchPage,
		}
	}
	record, err := s.readPolled(ctx)
	switch {
	case err != nil:
		return errorpolicy.FromNATS(err)
	case kvrecord.Exists(record) && !s.source.Polls():
		if s.hasStoredNothingSince(ctx, record.At) {
			return s.idlePollingError(record)
		}
		return refuse("it is polled since", record.At, "poll")
	// Nothing more needs checking in two cases: the source has a slot and was never polled, or it polls and has polled before. In the
	// second case, its first start has looked for a checkpoint already. Looking again would delay each start, because a server takes 0.7 s
	// to answer that there is none.
	case kvrecord.Exists(record) || !s.source.Polls():
		return nil
	}
	cp, err := s.conn.ReadCheckpoint(ctx, name)
	if err != nil || cp == nil {
		return errorpolicy.FromNATS(err)
	}
	if history.IsIntention(cp) {
		return s.checkNoSlotLeft(ctx)
	}
	return refuse("slot "+cp.Identity.Slot+" has published it until", cp.WrittenAt, "wal")
}

// MarkPolled records in NATS that the source is polled.
// It never rewrites an existing record, whose time identifies the source to other pollers: see AsPoller.
func (s Writer) MarkPolled(ctx context.Context) error {
	record, err := s.readPolled(ctx)
	if err != nil || kvrecord.Exists(record) {
		return errorpolicy.FromNATS(err)
	}
	var deleted kvrecord.Version
	if record != nil {
		deleted.Revision = record.Seq
	}
	_, err = s.polled().Write(ctx, s.lock, s.conn, polledValue{}, deleted)
	if errors.Is(err, publish.ErrChanged) { // another instance has just recorded it
		return nil
	}
	return errorpolicy.FromNATS(err)
}

// CheckPolledFormat returns an error if a newer tidegate has changed the format of a polling source's state.
func (s Store) CheckPolledFormat(ctx context.Context) error {
	_, err := s.readPolled(ctx)
	return errorpolicy.FromNATS(err)
}

// polledFormat is the version of the stored state of a polling source that this release can read. The record that the source is polled
// has an empty value in this format. A later format writes {"version": n} there, so that this release refuses it.
const polledFormat = 2

// polledValue is the value of the record that a source is polled. It holds only the version of the format: see polledFormat. What matters
// is that the record exists, and when it was written.
type polledValue struct {
	Version int `json:"version"`
}

func (s Store) polled() kvrecord.Record[polledValue] {
	key := parking.PolledKey(s.sourceName())
	step := "stop all instances, and run: " + kvrecord.PutCommand(key, fmt.Sprintf(`{"version":%d}`, polledFormat))
	if !s.source.Polls() {
		step = "if the source was polled until now, follow " + switchPage + ". Otherwise run: " + kvrecord.DeleteCommand(key)
	}
	return kvrecord.Record[polledValue]{Key: key, Holds: "the record that the source is polled", Step: step, ZeroIsEmpty: true}
}

// readPolled returns the entry that MarkPolled has written, nil if there is none. A record of a newer format is an error.
// The entry may be the marker of a deleted key, so callers test it with kvrecord.Exists.
func (s Store) readPolled(ctx context.Context) (*publish.Message, error) {
	record := s.polled()
	m, err := kvrecord.Get(ctx, s.conn, record.Key)
	if err != nil {
		return nil, err
	}
	format, _, err := record.Decode(m)
	if format.Version > polledFormat {
		return nil, parking.Newer(record.Key, fmt.Sprintf("version %d", format.Version))
	}
	return m, err
}

// NeverPolled reports whether NATS has no record that the source is polled. Either no instance has begun to poll it, or that record
// was lost or deleted.
func (s Store) NeverPolled(ctx context.Context) (bool, error) {
	record, err := s.readPolled(ctx)
	return err == nil && !kvrecord.Exists(record), errorpolicy.FromNATS(err)
}
