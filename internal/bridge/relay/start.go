package relay

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// findings is what one start has found in PostgreSQL and NATS.
type findings struct {
	sql    *pgx.Conn
	server *slot.Server
	// stored is the checkpoint in NATS, or nil.
	stored *publish.Checkpoint
	// checkpoint is the same, but nil if a refused first start has left it.
	checkpoint *publish.Checkpoint
	// lost says why PostgreSQL has invalidated the slot, or is nil. It does not end the start, because a replay may replace the slot.
	lost error
	// schemaErr says which outbox does not fit its mapping, or is nil. It forbids a new slot. With an existing one, the session deals with it.
	schemaErr error
}

// start inspects PostgreSQL and NATS, decides how to start, and runs one session. Steps 1 to 5 create no slot, stream or bucket, and save no
// checkpoint, so a start that they refuse leaves nothing that a later one could take for progress.
func (b *Relay) start(ctx context.Context) error {
	if b.source.Polls() {
		return b.poll(ctx)
	}

	// 1. Inspect PostgreSQL. A standby records its server too: after a failover, that tells it from the bridge of a copied database.
	sql, srv, err := b.inspect(ctx)
	found := &findings{sql: sql, server: srv, lost: source.LostSlot(err)}
	if err != nil && found.lost == nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	found.schemaErr = b.source.CheckColumns(ctx, sql)
	if found.schemaErr != nil && !errorpolicy.IsSchema(found.schemaErr) {
		return found.schemaErr
	}
	if err := b.findServer(ctx, sql); err != nil {
		return err
	}

	// 2. Stand by while the slot is held. This precedes any decision, because the holder is still changing the checkpoint.
	if srv.Slot != nil && srv.Slot.ActivePID != 0 {
		return b.waitForHolder(ctx, sql, srv)
	}

	// 3. Read the checkpoint, unless another server owns the source. The advice of later steps would make a copy publish as its original.
	found.stored, err = b.loadCheckpoint(ctx, srv)
	if err != nil {
		return b.moreSerious(err, found.lost)
	}
	if err := b.checkNoNewSlot(ctx, sql, srv.Slot); err != nil {
		return err
	}
	found.checkpoint = history.UnlessRefused(found.stored, srv.Slot != nil)

	// 4. Check that configuration and slot belong to what was published before. Step 5 takes a missing checkpoint for a first start, so
	// its other causes must be ruled out here.
	if err := b.checkSameSource(ctx, found); err != nil {
		return err
	}
	if err := b.checkSlotIsOurs(ctx, found); err != nil {
		return err
	}

	// 5. Decide how to start, and check that this can succeed while the old slot and checkpoint are still untouched.
	mode, err := b.decideMode(ctx, found)
	if replaying, ok := errors.AsType[*replayingError](err); ok {
		return b.yieldToReplay(ctx, replaying)
	}
	if err != nil {
		return err
	}
	if err := b.checkMode(ctx, mode, found); err != nil {
		return err
	}

	// 6. Prepare NATS before a slot is created. A slot whose rows cannot be stored would only retain WAL.
	streams, err := b.prepareNATS(ctx, found)
	if err != nil {
		return err
	}

	// 7. Create or take the slot, and publish.
	return b.runSession(ctx, mode, found, streams)
}

// waitForHolder stands by until the slot is free, unless a bridge of another source holds it. It closes sql before it waits.
func (b *Relay) waitForHolder(ctx context.Context, sql *pgx.Conn, srv *slot.Server) error {
	if err := b.checkHolder(ctx, sql, srv); err != nil {
		return err
	}
	b.terminateOrphan(ctx, sql, srv.Slot)
	source.CloseSQL(ctx, sql)
	return b.standBy(ctx, srv)
}

// moreSerious chooses between the error of loadCheckpoint and that of a lost slot, which may be nil. Another owner comes first. The lost slot
// comes next, unless a replay may replace it.
func (b *Relay) moreSerious(loadErr, lost error) error {
	hasOtherOwner := errors.Is(loadErr, errStartAgain) || errorpolicy.IsDrift(loadErr)
	if hasOtherOwner {
		return loadErr
	}
	if lost != nil && !b.mayReplaceSlot() {
		return errorpolicy.Fatal(lost)
	}
	return loadErr
}

// checkNoNewSlot returns ErrConcurrentStart if the slot was missing or lost when this start inspected it, and has been created since.
// What was read in between may then be the work of another instance, and proves no loss. So call it after such a read.
func (b *Relay) checkNoNewSlot(ctx context.Context, sql *pgx.Conn, inspected *slot.State) error {
	isUsable := func(s *slot.State) bool { return s != nil && !s.Lost() }
	if isUsable(inspected) {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	now, err := slot.Inspect(ctx, sql, b.source.Slot)
	if err == nil && isUsable(now.Slot) {
		return errorpolicy.ErrConcurrentStart
	}
	return err
}

// checkSameSource refuses a configuration that changes message ids or source.kind, or that drops the outbox by accident. It also describes
// the published tables: their subjects depend on their columns, and later steps search the streams by these subjects.
func (b *Relay) checkSameSource(ctx context.Context, found *findings) error {
	if err := b.earlier().CheckIDs(ctx, found.sql); err != nil {
		return err
	}
	if err := b.source.DescribeTablesOf(ctx, found.sql, found.checkpoint); err != nil {
		return err
	}
	if err := b.records().CheckKind(ctx); err != nil {
		return err
	}
	return b.checkOutboxesKept(found.checkpoint)
}

// checkSlotIsOurs refuses an existing slot that was used without a checkpoint of this source. A renamed source and a lost checkpoint
// are looked for first, because the last check would report both as an unknown reader.
func (b *Relay) checkSlotIsOurs(ctx context.Context, found *findings) error {
	srv := found.server
	if srv.Slot == nil {
		return nil
	}
	if found.checkpoint == nil {
		if err := b.checkSourceName(ctx, srv); err != nil {
			return err
		}
	}
	if found.lost != nil {
		return nil //nolint:nilerr // nobody can read a lost slot, and decideMode reports the loss
	}
	if found.checkpoint == nil {
		if err := b.checkCheckpointNotLost(ctx, srv.Slot); err != nil {
			return err
		}
	}
	if b.slotMayBeForeign(found.checkpoint) {
		return b.checkUnread(ctx, found.sql, srv)
	}
	return nil
}

// decideMode returns how to start. The rules are in startState.choose.
func (b *Relay) decideMode(ctx context.Context, found *findings) (pipeline.StartMode, error) {
	state := b.startState(ctx, found.sql, found.server, found.stored)
	hasEvents, err := b.hasEarlierEvents(ctx, found.server, found.checkpoint)
	if err != nil {
		return 0, err
	}
	state.lost = found.lost
	state.hasEvents = hasEvents

	mode, refusal := state.decide()
	if refusal != nil { // the rows that were counted may be newer than the slot of another instance
		if err := b.checkNoNewSlot(ctx, found.sql, found.server.Slot); errors.Is(err, errorpolicy.ErrConcurrentStart) {
			return 0, err
		}
	}
	return mode, refusal
}

// yieldToReplay leaves the source to an unfinished replay: a command fails, and a bridge stands by.
func (b *Relay) yieldToReplay(ctx context.Context, replaying *replayingError) error {
	if b.oneShot {
		return &exitcode.Error{Code: exitcode.SlotLost, Err: replaying, Hint: "finish the replay first"}
	}
	return b.standbyForReplay(ctx, replaying)
}

// checkMode returns an error if a start in this mode is no longer needed, or would fail after it has created a slot.
func (b *Relay) checkMode(ctx context.Context, mode pipeline.StartMode, found *findings) error {
	switch {
	case b.replayOnly() && mode == pipeline.ModeResume: // another replay has finished in the meantime
		return pipeline.ErrReplayed
	case found.schemaErr != nil && mode.MakesSlot():
		return found.schemaErr
	case mode == pipeline.ModeReplay:
		return b.checkReplay(ctx, found.sql, found.server, found.checkpoint)
	}
	return nil
}

func (b *Relay) startState(ctx context.Context, sql *pgx.Conn, srv *slot.Server, cp *publish.Checkpoint) startState {
	return startState{
		slotName:   b.slotName(),
		slot:       srv.Slot,
		checkpoint: history.UnlessRefused(cp, srv.Slot != nil),
		mayCopy:    history.IsIntention(cp) && cp.Phase == pipeline.PhaseInitial,
		here:       b.identity(srv),
		create:     b.config.Slot.Create,
		snapshot:   b.config.Slot.Snapshot,
		isReplay:   b.replay != nil,
		onLost:     b.config.Slot.OnLost == "replay",
		gap:        func() string { return b.countGap(ctx, sql, cp) },
		rows:       func() (int64, string, error) { return b.countRows(ctx, sql) },
		ordered:    func(next pipeline.StartMode) error { return b.checkOrder(ctx, sql, next) },
		tables:     func() error { return b.checkFirstTables(ctx, sql) },
		deletes:    len(b.source.LeftOut()) > 0,
	}
}

// hasEarlierEvents reports whether an initial copy could repeat events that the streams hold. It warns if that copy is configured.
func (b *Relay) hasEarlierEvents(ctx context.Context, srv *slot.Server, cp *publish.Checkpoint) (bool, error) {
	r := b.Resources
	if cp != nil || srv.Slot != nil || r.Config.Slot.Snapshot == "skip" {
		return false, nil
	}
	last, err := earlier.In(r.Source, r.Conn).LastPublished(ctx)
	if err != nil || last.IsZero() {
		return false, errorpolicy.FromNATS(err)
	}
	if r.Config.Slot.Snapshot == "publish" {
		r.Log.Warn("this source has published before; slot.snapshot: publish stores the events of its remaining rows again, under the same message ids")
	}
	return true, nil
}

// inspect calls Inspect, and records that postgres.url has led to a primary.
func (b *Relay) inspect(ctx context.Context) (*pgx.Conn, *slot.Server, error) {
	sql, srv, err := b.source.Inspect(ctx)
	if srv != nil && !srv.Standby {
		b.sawPrimary = true
	}
	return sql, srv, err
}

// loadCheckpoint returns the checkpoint, unless the source belongs to another server. It creates no bucket. The checkpoint is nil if there is
// none. It connects to NATS, and sets b.ownsSlot if the checkpoint names the slot.
func (b *Relay) loadCheckpoint(ctx context.Context, srv *slot.Server) (cp *publish.Checkpoint, err error) {
	if err := b.dialNATS(ctx); err != nil {
		return nil, err
	}
	if err := b.checkServer(ctx, srv); err != nil {
		return nil, err
	}
	if b.Resources.Checkpoints != nil {
		cp, err = b.Resources.Checkpoints.Load(ctx, b.sourceName())
	} else {
		cp, err = owner.ReadCheckpoint(ctx, b.conn(), b.sourceName())
	}
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	b.ownsSlot = b.ownsSlot || b.namesSlot(cp, srv)
	return cp, b.checkNoCopy(ctx, cp)
}

// identity returns the identity of the slot as far as SQL shows it: SystemID is empty if the role cannot read it.
func (b *Relay) identity(srv *slot.Server) publish.Identity {
	return history.Named(srv, b.slotName()).Identity
}
