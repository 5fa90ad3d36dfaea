package accept

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Apply writes the rebased checkpoint, unless a bridge has started since. Requests to discard parked rows are written first, so
// that the next bridge finds them when it starts.
func (a *Acceptance) Apply(ctx context.Context) error {
	lock, err := a.Lock(ctx)
	if err != nil {
		return errorpolicy.ToExit(err)
	}
	defer lock.Release()
	if err := a.recordTakeovers(ctx); err != nil {
		return errorpolicy.ToExit(err)
	}
	return errorpolicy.ToExit(a.apply(ctx, lock, a.gap))
}

// ApplyToRestore is Apply for a recovery. The gap also covers what the streams have lost. lock comes from Lock.
//
// If the plan's lost rows go first, the checkpoint begins a replay on the present slot. So no bridge overtakes the lost rows, even if the recovery is
// interrupted.
func (a *Acceptance) ApplyToRestore(ctx context.Context, lock *slotlock.Lock, planned *incident.State) error {
	if planned.LostRowsGoFirst() {
		a.Next.Phase = pipeline.PhaseReplay
		a.Next.IntactAt = a.Plan.BeginAtSlot()
		a.Next.Dismisses = planned.Dismiss
	}
	if err := a.apply(ctx, lock, a.whole); err != nil {
		return errorpolicy.ToExit(err)
	}
	return errorpolicy.ToExit(a.recordOwnMarks(ctx))
}

// apply records a gap, which may be nil, and then writes what lets a bridge start. With a slot and no findings, it does neither.
// If openUnchanged refuses, no record has changed.
func (a *Acceptance) apply(ctx context.Context, lock *slotlock.Lock, gap *missing.Gap) error {
	if a.source.Polls() {
		return a.applyPolled(ctx, lock, gap)
	}
	if len(a.Findings) == 0 {
		return a.forgetDismissal(ctx, lock)
	}

	checkpoints, err := a.openUnchanged(ctx)
	if err != nil {
		return err
	}

	// The checkpoint comes last. If the command ends before it, the next one finds the same incident.
	if err := a.forgetDismissal(ctx, lock); err != nil {
		return err
	}
	if err := a.recordGap(ctx, lock, gap); err != nil {
		return err
	}
	if err := a.recordDoubts(ctx, lock); err != nil {
		return err
	}
	if err := lock.Check(ctx); err != nil {
		return err
	}
	if _, err := parking.Ask(ctx, a.conn, a.sourceName(), parking.Discard, a.discard); err != nil {
		return errorpolicy.FromNATS(err)
	}
	return errorpolicy.FromNATS(checkpoints.Save(ctx, lock, a.Next))
}

// applyPolled records the gap, and then removes the records of the loss, which keep a poller from starting. No lock keeps a poller
// out, so a write can meet a conflict. The next command then finds the loss again, or its gap.
func (a *Acceptance) applyPolled(ctx context.Context, lock *slotlock.Lock, gap *missing.Gap) (err error) {
	defer func() { err = explainConflict(err) }()
	if err := a.forgetDismissal(ctx, lock); err != nil {
		return err
	}
	if err := a.recordGap(ctx, lock, gap); err != nil {
		return err
	}
	if err := a.acceptUndone(ctx); err != nil {
		return err
	}
	if err := a.lostRecords.ReleaseMarked(ctx, a.source, a.conn); err != nil {
		return err
	}
	return errorpolicy.FromNATS(a.lostRecords.Remove(ctx, a.conn))
}

// openUnchanged opens the checkpoints for writing. It returns an error if a process without the start lock has written one since Read.
func (a *Acceptance) openUnchanged(ctx context.Context) (*publish.Checkpoints, error) {
	checkpoints, err := publish.OpenCheckpoints(ctx, a.conn, a.source.Replicas(), jetstream.FileStorage)
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	present, err := checkpoints.Load(ctx, a.sourceName())
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	if !a.holdsFor(present) {
		return nil, overtaken(errWritten)
	}
	return checkpoints, nil
}

var (
	errWritten     = errors.New("the checkpoint was written in the meantime")
	errSlotChanged = errors.New("the slot was changed in the meantime")
	errRunning     = errors.New("a bridge is running")
)

// IsOvertaken reports whether Read or Apply has failed because a bridge took the slot after it was seen to be free. With polling, it
// reports whether another process has written a record since Read.
func IsOvertaken(err error) bool {
	if held, is := errors.AsType[*slotlock.HeldError](err); is {
		return held.HoldsSlot
	}
	signs := []error{errWritten, errSlotChanged, errRunning, errRecordWritten}
	return pgerr.Is(err, pgerr.ObjectInUse) || slices.ContainsFunc(signs, func(sign error) bool { return errors.Is(err, sign) })
}

const stopAll = "stop all instances of the bridge first"

// recordGap ends a gap, which may be nil, at the present moment, and stores it for the next repair.
func (a *Acceptance) recordGap(ctx context.Context, lock *slotlock.Lock, gap *missing.Gap) error {
	if gap == nil {
		return nil
	}

	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	if err := gap.End(ctx, sql); err != nil {
		return err
	}

	if _, err := a.conn.EnsureParkedBucket(ctx, a.source.Replicas(), false, parking.Prefixes(a.sourceName())...); err != nil {
		return errorpolicy.FromNATS(err)
	}
	return a.store().Under(lock).RecordGap(ctx, gap)
}

// recordDoubts keeps tidegate maintain from deleting the present rows of the doubted outboxes without further proof.
func (a *Acceptance) recordDoubts(ctx context.Context, lock *slotlock.Lock) error {
	if len(a.doubted) == 0 {
		return nil
	}
	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)

	recorder := unsent.Recorder{Source: a.source, NATS: a.conn, SQL: sql, Replaced: a.replaced}
	return recorder.Doubt(ctx, lock, a.doubted)
}

// forgetDismissal lets verify expect every row again after a stream has lost messages. An earlier dismissal did not concern those.
func (a *Acceptance) forgetDismissal(ctx context.Context, lock *slotlock.Lock) error {
	if !slices.ContainsFunc(a.State.Divergences, func(i incident.Incident) bool { return i.Kind == incident.StreamLost }) {
		return nil
	}
	if at, err := a.store().DismissedAt(ctx); err != nil || at.IsZero() {
		return err
	}
	return a.store().Under(lock).RecordDismissal(ctx, time.Time{}, nil)
}
