package recovery

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Result is what a recovery has done.
type Result struct {
	// Done means that every step was carried out, and no table waits for a person. Rows may still be missing: see Verified.
	Done      bool              `json:"done"`
	Published int64             `json:"published"`         // rows, from their tables
	Refused   map[string]string `json:"refused,omitempty"` // why rows cannot be published, by "schema.table:id"
	// KeptSlot means that a replay has not created the slot. Its second attempt keeps one, which the plan cannot know.
	KeptSlot bool `json:"-"`
	// GapOpen is set if the gap stays open, because rows were refused.
	GapOpen bool `json:"gap_open,omitempty"`
	// Verified is the last comparison. It leaves out streams that remove consumed messages.
	Verified []missing.Counts `json:"verified,omitempty"`
}

// Apply carries out the plan, unless it is blocked. Each step leaves a state from which a new plan goes on, so it may be interrupted at
// any moment. Errors are *exitcode.Error.
//
// It replaces the plan and goes on if the fix of the publication has shown more, if the slot turns out to be stuck, or if a bridge has started
// meanwhile. A blocked plan is no error: done.Done is then false.
func (r *Recovery) Apply(ctx context.Context) (done Result, err error) {
	for !r.Blocked() {
		again, err := r.carryOut(ctx, &done)
		stuck := slot.IsStuck(err) && r.State.Slot == incident.Free
		if !again && !stuck && !r.isOvertaken(err) {
			done.Done = err == nil && !r.Has(incident.FixTable)
			return done, errorpolicy.ToExit(err)
		}
		if err := r.read(ctx, stuck); err != nil {
			return done, errorpolicy.ToExit(err)
		}
		r.o.OnPlan()
	}
	return done, nil
}

// carryOut carries out the steps. again means that the rest needs a new plan.
// OnDone is also called for a step that this process leaves to a person or to tidegate run.
func (r *Recovery) carryOut(ctx context.Context, done *Result) (again bool, err error) {
	defer r.unlock()
	for _, step := range r.Steps {
		r.o.Progress(missing.Progress{Doing: "next step: " + step.What})
		if err := r.lockFor(ctx, step.Action); err != nil {
			return false, err
		}

		switch step.Action {
		case incident.FixPublication:
			again, err = r.fixPublication(ctx, step.SQL)
		case incident.Accept:
			err = r.accepted.ApplyToRestore(ctx, r.lock, &r.State)
		case incident.CreateStream:
			err = r.accepted.CreateStreams(ctx, r.lock)
		case incident.DropSlot:
			err = r.accepted.DropSlot(ctx, r.lock)
		case incident.Replay:
			err = r.replay(ctx, done)
		case incident.Repair:
			if err = r.requestCopies(ctx); err == nil {
				err = r.restore(ctx, done, repair.Recover)
			}
		case incident.Verify:
			if r.Has(incident.Replay) { // a repair has compared already
				err = r.restore(ctx, done, repair.CheckRecovery)
			}
		case incident.DismissDeleted:
			err = r.dismissDeleted(ctx)
		case incident.Wait, incident.Grant, incident.AddStream, incident.Start: // not for this process
		}

		if err != nil {
			return false, err
		}
		if r.o.OnDone(step, done); again {
			return true, nil
		}
	}
	return false, nil
}

// lockFor takes the start lock before the first step that rewrites the checkpoint or replaces the slot. It keeps the lock between such
// steps, and releases it before any step that needs a bridge.
func (r *Recovery) lockFor(ctx context.Context, next incident.Action) error {
	needsLock := next == incident.Accept || next == incident.DropSlot || next == incident.Replay
	switch {
	case needsLock && r.lock == slotlock.None:
		lock, err := r.accepted.Lock(ctx)
		if err != nil {
			return err
		}
		r.lock = lock
	case !needsLock && next != incident.CreateStream:
		r.unlock()
	}
	return nil
}

func (r *Recovery) unlock() {
	r.lock.Release()
	r.lock = slotlock.None
}

// dismissDeleted ends the report of the deleted rows that the plan has shown.
func (r *Recovery) dismissDeleted(ctx context.Context) error {
	rows := map[string]int{}
	for i := range r.State.Outboxes {
		if o := &r.State.Outboxes[i]; o.Deleted > 0 {
			rows[o.Table] = o.Deleted
		}
	}
	return r.verifier.DismissLost(ctx, rows)
}

// requestCopies has the tables copied if rows are missing for an unknown reason, as after a restore that a bridge has passed. After other
// incidents, accept or the replay has scheduled that.
func (r *Recovery) requestCopies(ctx context.Context) error {
	if !slices.ContainsFunc(r.Happened, func(i incident.Incident) bool { return i.Kind == incident.RowsMissing }) {
		return nil
	}
	return r.verifier.RequestCopies(ctx)
}

func (r *Recovery) withSQL(ctx context.Context, do func(*pgx.Conn) error) error {
	sql, err := r.verifier.Source.ConnectSQL(ctx, "recover")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	return do(sql)
}

// fixPublication runs the statement, and replaces r.accepted, because the new checkpoint records the publication. again means that the plan is out
// of date: the publication has another fault, the slot's state differs from the plan's, or another process may be publishing.
func (r *Recovery) fixPublication(ctx context.Context, statement string) (again bool, err error) {
	err = r.withSQL(ctx, func(sql *pgx.Conn) error {
		_, err := sql.Exec(ctx, "SET LOCAL lock_timeout = '5s'; "+statement)
		return err
	})
	if err != nil {
		return false, fmt.Errorf("run %s: %w", statement, err)
	}
	if err := r.readIncidents(ctx); err != nil {
		return false, err
	}
	now := &r.accepted.State
	if now.Publication.SQL == statement {
		return false, fmt.Errorf("run %s: it has not helped: %s", statement, now.Publication.Why)
	}
	return now.Publication.SQL != "" || now.Slot != r.State.Slot || now.Rival != "", nil
}

// replay runs a bridge in this process until it has a slot, and has published the missing rows. It sets r.lastReplay, which restore needs. An
// interrupted bridge need not return an error, so ctx is checked too.
func (r *Recovery) replay(ctx context.Context, done *Result) error {
	o := &oldrows.ReplayOptions{Window: r.comparison(!r.o.Dismiss).Window, Unordered: true, Rate: r.o.Rate, Progress: r.o.Progress, Memory: &r.memory}
	o.Whole = !r.State.OnlyGap
	o.OnWhole = r.o.OnWhole
	o.Replan = func(found *missing.Found) { r.replan(found, false) }
	r.lastReplay = &o.Result
	if err := relay.Replay(ctx, r.verifier.Source, o, r.lock); err != nil {
		return err
	}
	done.KeptSlot = o.Result.KeptSlot
	done.Published += o.Result.Missing - o.Result.Parked
	return ctx.Err()
}

// restore makes the last repair. If the plan has not compared all rows, that repair first completes it with replan. State.OnlyGap
// implies that replay has run.
func (r *Recovery) restore(ctx context.Context, done *Result, why repair.Purpose) error {
	o := verify.RepairOptions{
		Options: r.comparison(!r.o.Dismiss), Late: event.LateRepair, Rate: r.o.Rate, Dismiss: r.o.Dismiss,
		OnPublished: func(p verify.Published) {
			r.o.Progress(missing.Progress{Doing: "publishing", Done: p.Rows, Of: p.Total})
		},
	}
	if r.Has(incident.Replay) && r.o.OnFlow != nil {
		o.OnCaughtUp = sync.OnceFunc(r.o.OnFlow)
	}
	gapCameFirst := r.State.OnlyGap
	if r.State.OnlyGap || !r.State.Counted {
		why = repair.RecoverUncounted
		o.Replan = func(found *missing.Found) error {
			r.replan(found, gapCameFirst)
			return r.requestCopies(ctx)
		}
	}

	repaired, err := r.verifier.Repair(ctx, why, o)
	if err != nil {
		return err
	}
	done.Published, done.Refused = done.Published+repaired.Published.Rows, repaired.Published.Refused

	// The gap's rows are no longer selected, so that none is published again. If some have no message, the result must say so.
	if gapCameFirst && len(done.Refused) == 0 && r.replayLeftRows(repaired.After) {
		_ = repaired.Close() // only its counts were needed
		o.Gap = r.lastReplay.Gap
		if repaired, err = r.verifier.Repair(ctx, repair.CheckRecovery, o); err != nil {
			return err
		}
	}

	done.GapOpen = r.verifier.Gap() != nil
	for i := range repaired.After.Tables {
		c := &repaired.After.Tables[i]
		if !slices.ContainsFunc(r.State.Streams, func(st incident.Stream) bool { return st.Name == c.Stream && st.Consumed }) {
			done.Verified = append(done.Verified, *c)
		}
	}
	return repaired.Close()
}

// replayLeftRows reports whether rows of the last replay may have no message at the time of a later comparison: it has parked them, or limits
// have removed their messages already.
func (r *Recovery) replayLeftRows(later *missing.Found) bool {
	return r.lastReplay.Parked > 0 || r.lastReplay.IsPushedOut(later)
}
