package relay

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
)

// SetReplay has the relay replace a slot that was lost or dropped. It creates a slot of the same name, publishes from its
// snapshot the rows that the streams lack, with Tidegate-Late: replay, and continues from there, or returns nil. Until all of
// these rows are stored no other instance takes over the source, even if this process ends.
func (b *Relay) SetReplay(r *oldrows.ReplayOptions) { b.replay = r }

// mayReplaceSlot reports whether a lost slot is to be replaced. An interrupted replay is then continued.
func (b *Relay) mayReplaceSlot() bool {
	return b.replay != nil || b.config.Slot.OnLost == "replay"
}

func (b *Relay) replayOnly() bool { return b.replay != nil && !b.replay.Follow }

// replayOptions returns the options given to SetReplay. A replay because of slot.on_lost uses the defaults.
func (b *Relay) replayOptions() *oldrows.ReplayOptions {
	if b.replay != nil {
		return b.replay
	}
	return &oldrows.ReplayOptions{}
}

// finishReplays calls FinishReplay whenever that is owed and events flow, until ctx ends. A failure affects nothing else. An attempt may read
// every row, so the pauses between failed ones grow long.
func (b *Relay) finishReplays(ctx context.Context) {
	r := b.Resources
	backoff := retry.Backoff{First: replayPoll, Max: time.Hour, Factor: 4}
	pause := backoff.First
	for retry.Sleep(ctx, pause) == nil {
		if !r.OwesComparison.Load() || !b.isPublishing() || r.Copying.Load() {
			continue
		}
		err := b.FinishReplay(ctx)
		if err == nil || ctx.Err() != nil {
			pause = backoff.First
			continue
		}
		pause = backoff.Next(pause)
		b.log.Warn("cannot compare the older rows after the replay; retrying", "error", err, "hint", exitcode.Hint(err), "retry_in", pause.String())
	}
}

// gapTimeout bounds the counting of rows for an error message.
const gapTimeout = 10 * time.Second

// countGap returns, as text, how many rows of each outbox were created since the checkpoint, if that can be determined.
func (b *Relay) countGap(ctx context.Context, sql *pgx.Conn, cp *publish.Checkpoint) string {
	ctx, cancel := context.WithTimeout(ctx, gapTimeout)
	defer cancel()
	var parts []string
	for _, o := range b.source.Outboxes {
		if n, known := madeSince(ctx, sql, o, cp.CommittedAt); known {
			parts = append(parts, fmt.Sprintf("%s: %s created since", o.Table.Name, units.Rows(n)))
		} else {
			parts = append(parts, o.Table.Name+": unknown")
		}
	}
	for _, name := range b.source.TableNames() {
		parts = append(parts, name+": unknown")
	}
	return strings.Join(parts, ", ")
}

// madeSince counts the rows of an outbox by created_at. known is false if the table has no such column or the role cannot count
// the rows.
func madeSince(ctx context.Context, sql *pgx.Conn, o *source.Outbox, since time.Time) (n int64, known bool) {
	t, err := outboxsql.Open(ctx, sql, o.Spec())
	if err != nil || t.CreatedName() == "" || o.Replayable() != nil {
		return 0, false
	}
	n, err = source.CountAll(ctx, sql, "SELECT count(*)"+t.From()+" WHERE "+outboxsql.And(t.Created(">", since), t.Ours()))
	return n, err == nil
}

// ReplayNeeded reports whether a new slot is needed: the slot is lost or missing, or a replay was started and not finished.
// Otherwise a running bridge can publish the missing rows. It changes nothing, and returns an error if there is no checkpoint to
// replay from or no outbox keeps its rows. Errors are *exitcode.Error.
func (b *Relay) ReplayNeeded(ctx context.Context) (needed bool, err error) {
	defer func() { err = errorpolicy.ToExit(err) }()
	if err := b.source.RequireKeptRows("replay"); err != nil && len(b.source.Tables) == 0 {
		return false, err
	}
	if b.source.Polls() { // there is no slot to replace
		return false, nil
	}

	sql, srv, err := b.inspect(ctx)
	lost := source.LostSlot(err)
	if err != nil && lost == nil {
		return false, err
	}
	source.CloseSQL(ctx, sql)

	if err := b.dialNATS(ctx); err != nil {
		return false, err
	}
	cp, err := b.conn().ReadCheckpoint(ctx, b.sourceName())
	if err != nil {
		return false, errorpolicy.FromNATS(err)
	}
	if history.UnlessRefused(cp, srv.Slot != nil) == nil {
		return false, &exitcode.Error{
			Code: exitcode.Usage, Err: fmt.Errorf("replay source %s: no checkpoint: the source was never started, or NATS has lost it", b.sourceName()),
			Hint: "start a new source with tidegate run; otherwise " + incident.CheckpointLost.Advice(),
		}
	}
	// With an unfinished replay, a slot that looks active may belong to a process that has died. That shows when the slot becomes
	// free.
	return cp.Phase == pipeline.PhaseReplay || srv.Slot == nil || lost != nil, nil
}
