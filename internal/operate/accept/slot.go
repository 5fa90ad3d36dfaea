package accept

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// readServer returns the server's identity, timelines and positions, and puts the state of the slot into the State.
func (a *Acceptance) readServer(ctx context.Context) (*history.Server, error) {
	srv, err := a.readSlotAfterWait(ctx)
	if err != nil {
		return nil, err
	}
	a.oldSlot = srv.Slot
	a.setSlot(srv)

	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	stream, err := slot.Connect(ctx, a.source.Slot)
	if err != nil {
		return nil, err
	}
	defer func() { _ = stream.Close() }()
	return history.ServerOf(ctx, stream, srv, a.source.Slot.Slot)
}

// noticedWithin is how long the server may take to notice that a process has ended.
const noticedWithin = 3 * time.Second

// readSlotAfterWait is readSlot, after a short wait for the slot to become free. The slot may still be held then.
func (a *Acceptance) readSlotAfterWait(ctx context.Context) (*slot.Server, error) {
	waiting, cancel := context.WithTimeout(ctx, noticedWithin)
	defer cancel()

	for { // a bridge that ends at each start takes the slot again and again
		_ = slot.WaitFree(waiting, a.source.Slot, nil) // if the slot is still held, that is found below
		srv, err := a.readSlot(ctx)
		if err != nil {
			return nil, err
		}
		if a.checkFree(srv) == nil || waiting.Err() != nil {
			return srv, nil
		}
	}
}

// readSlot returns the server's state. A slot that is lost or missing is no error. Each call overwrites a.NoSlot.
func (a *Acceptance) readSlot(ctx context.Context) (*slot.Server, error) {
	sql, srv, err := a.source.Inspect(ctx)
	if sql != nil {
		source.CloseSQL(ctx, sql)
	}
	a.NoSlot = source.LostSlot(err)
	if err != nil && a.NoSlot == nil {
		return nil, err
	}

	if srv.Slot == nil {
		a.NoSlot = &slot.MissingSlotError{Slot: a.source.Slot.Slot}
	}
	return srv, nil
}

// checkFree returns an error if a process holds the slot.
func (a *Acceptance) checkFree(srv *slot.Server) error {
	if srv.Slot == nil || srv.Slot.ActivePID == 0 {
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Usage,
		Err:  fmt.Errorf("accept divergence: slot %s is held by pid %d: %w", a.source.Slot.Slot, srv.Slot.ActivePID, errRunning),
		Hint: stopAll,
	}
}
