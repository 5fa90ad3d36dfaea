package accept

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Lock takes the start lock, and checks under it that slot and checkpoint are still as Read has found them. The caller releases it.
// A polling source has no such lock, so the result is slotlock.None.
func (a *Acceptance) Lock(ctx context.Context) (lock *slotlock.Lock, err error) {
	if a.source.Polls() {
		return slotlock.None, nil
	}
	sql, err := a.source.ConnectSQL(ctx, "setup")
	if err != nil {
		return nil, err
	}
	lock, err = a.source.Lock(ctx, sql)
	source.CloseSQL(ctx, sql)
	if err != nil {
		return nil, err
	}

	if err := a.checkUnchanged(ctx); err != nil {
		lock.Release()
		return nil, err
	}
	return lock, nil
}

// checkUnchanged returns an error if a bridge is running, or if another process has changed the slot or the checkpoint since Read.
func (a *Acceptance) checkUnchanged(ctx context.Context) error {
	srv, err := a.readSlotAfterWait(ctx)
	if err != nil {
		return err
	}
	if err := a.checkFree(srv); err != nil {
		return err
	}
	present, err := a.conn.ReadCheckpoint(ctx, a.sourceName())
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	if !a.holdsFor(present) {
		return overtaken(errWritten)
	}
	if !source.IsSameSlot(srv.Slot, a.oldSlot) {
		return overtaken(errSlotChanged)
	}
	return nil
}

// holdsFor reports whether the plan is still right for a checkpoint, which may be nil. After a restore, each start that is refused writes
// the checkpoint again, and advances its time by a microsecond. A supervisor may do that more often than a plan can be made.
func (a *Acceptance) holdsFor(present *publish.Checkpoint) bool {
	read := a.oldCheckpoint
	if present == nil || read == nil {
		return present == read
	}
	stoodStill := present.WrittenAt.Sub(read.WrittenAt).Abs() < time.Millisecond
	sameProgress := present.Position == read.Position && present.Confirmable == read.Confirmable
	return stoodStill && sameProgress && bytes.Equal(present.Tables, read.Tables)
}

// DropSlot drops the slot that Read has found, and no other of that name. lock comes from Lock.
func (a *Acceptance) DropSlot(ctx context.Context, lock *slotlock.Lock) error {
	dropped, err := lock.DropSlot(ctx, a.oldSlot.Confirmed)
	if err == nil && !dropped {
		return overtaken(errSlotChanged)
	}
	return err
}

// overtaken returns the error of a plan that another process has made obsolete.
func overtaken(why error) error {
	return &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("accept divergence: %w", why), Hint: stopAll}
}
