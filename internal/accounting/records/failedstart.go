package records

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// checkNoSlotLeft keeps a source from polling while a slot of its failed first start may still exist. Nothing would read that slot, so it
// would retain WAL until the disk is full. The checkpoint of such a start names no slot. So the configured slot counts as this source's
// unless it is in another database or another source's checkpoint names it. The refusal is an *exitcode.Error.
func (s Store) checkNoSlotLeft(ctx context.Context) error {
	sql, err := s.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	srv, err := slot.Inspect(ctx, sql, s.source.Slot)
	if err != nil || srv.Slot == nil || srv.Slot.Database != srv.Database {
		return err
	}

	name := s.source.Slot.Slot
	ofAnother, _ := s.conn.CheckpointOf(ctx, history.Named(srv, name).Identity) // after an error, the slot counts as this source's
	if ofAnother != nil && ofAnother.Source != s.sourceName() {
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Usage,
		Err:  fmt.Errorf("start source %q with source.kind: poll: its first start with a slot is unfinished, and slot %s retains WAL", s.sourceName(), name),
		Hint: fmt.Sprintf("to finish that start, set source.kind: wal. To poll, if the slot was created for this source, run as a role with REPLICATION: "+
			"SELECT pg_drop_replication_slot(%s); if it is another's, run: nats kv del %s %s", pgquote.Literal(name), publish.Bucket, s.sourceName()),
	}
}

// hasStoredNothingSince reports whether it is certain that no outbox has stored a message since at, a time by the clock of NATS. Each
// stream must have existed by then, and must never have had a message. A stream that was created later may have replaced one with messages.
func (s Store) hasStoredNothingSince(ctx context.Context, at time.Time) bool {
	for _, o := range s.source.Outboxes {
		stream, err := s.conn.JetStream().Stream(ctx, o.StreamName)
		if err != nil {
			return false
		}
		if info := stream.CachedInfo(); info.State.LastSeq > 0 || info.Created.After(at) {
			return false
		}
	}
	return len(s.source.Outboxes) > 0
}

// idlePollingError refuses a start with a slot for a source that is recorded as polled, but has published nothing yet. A poller may still
// be running, so tidegate does not delete that record itself. The hint tells the operator how to.
func (s Store) idlePollingError(record *publish.Message) error {
	return &exitcode.Error{
		Code: exitcode.Usage,
		Err: fmt.Errorf("start source %q with source.kind: wal: it is polled since %s, although its streams have had no message yet",
			s.sourceName(), record.At.UTC().Format(time.DateTime)),
		Hint: "set source.kind: poll; or to use a slot, stop all polling instances, and run: " + kvrecord.DeleteCommand(record.Key()),
	}
}
