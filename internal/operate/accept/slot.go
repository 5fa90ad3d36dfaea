package accept

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// readServer returns the server's identity, timelines and positions, and puts the state of the slot into the State.
func (a *Acceptance) readServer(ctx context.Context) (*history.Server, error) {
	srv, err := a.readSlotAfterWait(ctx)
	if err != nil {
		return nil, err
	}
	a.oldSlot = srv.Slot
	if isElsewhere(srv) { // see claimSlot
		a.elsewhere = new(*srv)
		srv.Slot = nil
	}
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
		if a.checkFree(srv) == nil || isElsewhere(srv) || waiting.Err() != nil {
			return srv, nil
		}
	}
}

// readSlot returns the server's state. A slot that is lost, missing or in another database is no error. Each call overwrites a.NoSlot.
func (a *Acceptance) readSlot(ctx context.Context) (*slot.Server, error) {
	sql, srv, err := a.source.Inspect(ctx)
	if sql != nil {
		source.CloseSQL(ctx, sql)
	}
	a.NoSlot = source.LostSlot(err)
	refused, _ := errors.AsType[*slot.RefusedError](err)
	elsewhere := refused != nil && refused.OtherDatabase
	if err != nil && a.NoSlot == nil && !elsewhere {
		return nil, err
	}

	if srv.Slot == nil || elsewhere {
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

// isElsewhere reports whether the slot belongs to another database of the server.
func isElsewhere(srv *slot.Server) bool { return srv.Slot != nil && srv.Slot.Database != srv.Database }

// claimSlot returns an error if the slot belongs to another database, unless a checkpoint, which may be nil, shows that it is the source's own.
func (a *Acceptance) claimSlot(cp *publish.Checkpoint) error {
	srv, name := a.elsewhere, a.source.Slot.Slot
	if srv == nil {
		return nil
	}
	if history.HasLeftSlot(cp, srv, name) {
		a.State.SlotLeftIn = srv.Slot.Database
		return nil
	}

	refusal := &slot.RefusedError{
		Check: "slot " + name, Seen: fmt.Sprintf("it belongs to database %s, not %s, and may be another source's", srv.Slot.Database, srv.Database),
		Fix: "if it is, set slot.name to another name. If postgres.url names the wrong database, correct it. If this database has replaced that one, ",
	}
	if srv.Slot.ActivePID != 0 {
		refusal.Fix += "stop the bridge that holds the slot, and run " + incident.Command + " again"
	} else {
		refusal.Fix += "run SELECT pg_drop_replication_slot(" + pgquote.Literal(name) + "), and then " + incident.Command + " again"
	}
	return refusal
}
