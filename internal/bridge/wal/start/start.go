package start

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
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

// closeSQL closes the present connection. The creation of a slot replaces it.
func (f *findings) closeSQL(ctx context.Context) { source.CloseSQL(ctx, f.sql) }

// Run inspects PostgreSQL and NATS, decides how to start, and runs one session. Steps 1 to 6 create no slot, stream or bucket, and save no
// checkpoint, so a start that they refuse leaves nothing that a later one could take for progress.
func (s *Starter) Run(ctx context.Context) error {
	defer s.unlock()

	// 1. Inspect PostgreSQL. A standby records its server too: after a failover, that tells it from the bridge of a copied database.
	sql, srv, err := s.inspect(ctx)
	found := &findings{sql: sql, server: srv, lost: source.LostSlot(err)}
	if err != nil && found.lost == nil {
		return err
	}
	defer found.closeSQL(ctx)
	found.schemaErr = s.source.CheckColumns(ctx, sql)
	if found.schemaErr != nil && !errorpolicy.IsSchema(found.schemaErr) {
		return found.schemaErr
	}
	if err := s.res.FindServer(s.Lock.In(ctx), sql); err != nil {
		return err
	}

	// 2. Stand by while the slot is held. This precedes any decision, because the holder is still changing the checkpoint.
	if srv.Slot != nil && srv.Slot.ActivePID != 0 {
		return s.waitForHolder(ctx, sql, srv)
	}

	// 3. Take the start lock, unless another server owns the source. The advice of later steps would make a copy publish as its original.
	// NATS is connected first, so that an instance which cannot reach it delays no other.
	if err := s.checkOwner(ctx, srv); err != nil {
		return s.moreSerious(err, found.lost)
	}
	if err := s.lock(ctx, sql); err != nil {
		return err
	}

	// 4 to 8. Unless it has to stand by for a replay, the start keeps the lock until its session ends.
	err = s.runLocked(s.Lock.In(ctx), found)
	if replaying, ok := errors.AsType[*replayingError](err); ok {
		return s.yieldToReplay(ctx, replaying)
	}
	return err
}

// runLocked is the part of Run that needs the start lock. ctx has that lock.
func (s *Starter) runLocked(ctx context.Context, found *findings) (err error) {
	// 4. Read the checkpoint, and check that the slot is still as step 1 has found it without the lock.
	found.stored, err = s.loadCheckpoint(ctx, found.server)
	if err != nil {
		return s.moreSerious(err, found.lost)
	}
	if err := s.checkSameSlot(ctx, found.sql, found.server.Slot); err != nil {
		return err
	}
	found.checkpoint = history.UnlessRefused(found.stored, found.server.Slot != nil)
	if found.checkpoint == nil && s.Replay != nil { // a replay must not start a removed source anew
		return overtaken()
	}

	// 5. Check that configuration and slot belong to what was published before. Step 6 takes a missing checkpoint for a first start, so
	// its other causes must be ruled out here.
	if err := s.checkSameSource(ctx, found); err != nil {
		return err
	}
	if err := s.checkSlotIsOurs(ctx, found); err != nil {
		return err
	}

	// 6. Decide how to start, and check that this can succeed while the old slot and checkpoint are still untouched.
	mode, err := s.decideMode(ctx, found)
	if err != nil {
		return err
	}
	if err := s.checkMode(ctx, mode, found); err != nil {
		return err
	}

	// 7. Prepare NATS before a slot is created. A slot whose rows cannot be stored would only retain WAL.
	streams, err := s.prepareNATS(ctx, found)
	if err != nil {
		return err
	}

	// 8. Create or take the slot, and publish.
	return s.runSession(ctx, mode, found, streams)
}

// waitForHolder stands by until the slot is free, unless a bridge of another source holds it. It closes sql before it waits.
func (s *Starter) waitForHolder(ctx context.Context, sql *pgx.Conn, srv *slot.Server) error {
	s.unlock()
	if err := s.checkHolder(ctx, sql, srv); err != nil {
		return err
	}
	s.terminateOrphan(ctx, sql, srv.Slot.ActivePID)
	source.CloseSQL(ctx, sql)
	if s.replayOnly() {
		return s.leaveSlotToHolder(ctx)
	}
	return s.standBy(ctx, srv)
}

// checkOwner connects to NATS, and returns an error if another server owns the source.
func (s *Starter) checkOwner(ctx context.Context, srv *slot.Server) error {
	if err := s.res.DialNATS(ctx); err != nil {
		return err
	}
	return s.res.CheckServer(ctx, srv)
}

// moreSerious chooses between an error of NATS or of its records, and that of a lost slot, which may be nil. Another owner comes first. The lost slot
// comes next, unless a replay may replace it.
func (s *Starter) moreSerious(loadErr, lost error) error {
	hasOtherOwner := errors.Is(loadErr, instance.ErrStartAgain) || errorpolicy.IsDrift(loadErr)
	if hasOtherOwner {
		return loadErr
	}
	if lost != nil && !s.MayReplaceSlot() {
		return errorpolicy.Fatal(lost)
	}
	return loadErr
}

// checkSameSlot returns ErrConcurrentStart if the slot has changed since this start inspected it. What was read in between may then be the
// work of another instance, and proves no loss. So call it after such a read. An earlier release changes the slot without the start lock.
func (s *Starter) checkSameSlot(ctx context.Context, sql *pgx.Conn, inspected *slot.State) error {
	now, err := s.readSlot(ctx, sql)
	if err == nil && !source.IsSameSlot(now, inspected) {
		return errorpolicy.ErrConcurrentStart
	}
	return err
}

// readSlot returns the present state of the slot, or nil if it does not exist.
func (s *Starter) readSlot(ctx context.Context, sql *pgx.Conn) (*slot.State, error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	srv, err := slot.Inspect(ctx, sql, s.source.Slot)
	if err != nil {
		return nil, err
	}
	return srv.Slot, nil
}

// checkSameSource refuses a configuration that changes message ids or source.kind, or that drops the outbox by accident. It also describes
// the published tables: their subjects depend on their columns, and later steps search the streams by these subjects.
func (s *Starter) checkSameSource(ctx context.Context, found *findings) error {
	if err := s.res.Earlier().CheckIDs(ctx, found.sql); err != nil {
		return err
	}
	if err := s.source.DescribeTablesOf(ctx, found.sql, found.checkpoint); err != nil {
		return err
	}
	if err := s.res.Records().CheckKind(ctx); err != nil {
		return err
	}
	return s.checkOutboxesKept(found.checkpoint)
}

// checkSlotIsOurs refuses an existing slot that was used without a checkpoint of this source. A renamed source and a lost checkpoint
// are looked for first, because the last check would report both as an unknown reader.
func (s *Starter) checkSlotIsOurs(ctx context.Context, found *findings) error {
	srv := found.server
	if srv.Slot == nil {
		return nil
	}
	if found.checkpoint == nil {
		if err := s.checkSourceName(ctx, srv); err != nil {
			return err
		}
	}
	if found.lost != nil {
		return nil //nolint:nilerr // nobody can read a lost slot, and decideMode reports the loss
	}
	if found.checkpoint == nil {
		if err := s.checkCheckpointNotLost(ctx, srv.Slot); err != nil {
			return err
		}
	}
	if s.slotMayBeForeign(found.checkpoint) {
		return s.checkUnread(ctx, found.sql, srv)
	}
	return nil
}

// decideMode returns how to start. The rules are in startState.choose.
func (s *Starter) decideMode(ctx context.Context, found *findings) (pipeline.StartMode, error) {
	state, err := s.readState(ctx, found)
	if err != nil {
		return 0, err
	}

	mode, refusal := state.decide()
	if refusal != nil { // the rows that were counted may be newer than the slot of another instance
		if err := s.checkSameSlot(ctx, found.sql, found.server.Slot); errors.Is(err, errorpolicy.ErrConcurrentStart) {
			return 0, err
		}
	}
	return mode, refusal
}

// yieldToReplay leaves the source to an unfinished replay: a command fails, and a bridge stands by.
func (s *Starter) yieldToReplay(ctx context.Context, replaying *replayingError) error {
	if s.isOneShot() {
		return &exitcode.Error{Code: exitcode.SlotLost, Err: replaying, Hint: "finish the replay first"}
	}
	return s.standbyForReplay(ctx, replaying)
}

// checkMode returns an error if a start in this mode is no longer needed, or would fail after it has created a slot.
func (s *Starter) checkMode(ctx context.Context, mode pipeline.StartMode, found *findings) error {
	switch {
	case s.replayOnly() && mode == pipeline.ModeResume && s.usedOwnSlot: // an earlier attempt has lost the answer to its last write
		return pipeline.ErrReplayed
	case s.replayOnly() && !mode.ReadsTables():
		return overtaken()
	case found.schemaErr != nil && mode.MakesSlot():
		return found.schemaErr
	case mode == pipeline.ModeReplay:
		return s.checkReplay(ctx, found.sql, found.server, found.checkpoint)
	}
	return nil
}

// readState gathers the facts on which a start is decided. Both run and doctor call it, so they cannot disagree. It changes nothing.
func (s *Starter) readState(ctx context.Context, found *findings) (startState, error) {
	sql, srv := found.sql, found.server
	cp := found.stored
	progress := history.UnlessRefused(cp, srv.Slot != nil)
	hasEvents, err := s.hasEarlierEvents(ctx, srv, progress)
	return startState{
		slotName:   s.slotName(),
		slot:       srv.Slot,
		checkpoint: progress,
		mayCopy:    history.IsIntention(cp) && cp.Phase == pipeline.PhaseInitial,
		here:       s.identity(srv),
		create:     s.config.Slot.Create,
		snapshot:   s.config.Slot.Snapshot,
		isReplay:   s.Replay != nil,
		onLost:     s.config.Slot.OnLost == "replay",
		gap:        func() string { return s.describeGap(ctx, sql, cp) },
		rows:       func() (int64, string, error) { return s.countRows(ctx, sql) },
		ordered:    func(next pipeline.StartMode) error { return s.checkOrder(ctx, sql, next) },
		tables:     func() error { return s.checkFirstTables(ctx, sql) },
		deletes:    len(s.source.LeftOut()) > 0,
		lost:       found.lost,
		hasEvents:  hasEvents,
	}, err
}

// hasEarlierEvents reports whether an initial copy could repeat events that the streams hold. It warns if that copy is configured.
func (s *Starter) hasEarlierEvents(ctx context.Context, srv *slot.Server, cp *publish.Checkpoint) (bool, error) {
	r := s.res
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
func (s *Starter) inspect(ctx context.Context) (*pgx.Conn, *slot.Server, error) {
	sql, srv, err := s.source.Inspect(ctx)
	if srv != nil && !srv.Standby {
		s.sawPrimary = true
	}
	return sql, srv, err
}

// loadCheckpoint returns the checkpoint, unless this server is a copy of the source's owner. It creates no bucket. The checkpoint is nil if
// there is none. It sets s.ownsSlot if the checkpoint names the slot.
func (s *Starter) loadCheckpoint(ctx context.Context, srv *slot.Server) (cp *publish.Checkpoint, err error) {
	if s.res.Checkpoints != nil {
		cp, err = s.res.Checkpoints.Load(ctx, s.sourceName())
	} else {
		cp, err = owner.ReadCheckpoint(ctx, s.res.Conn, s.sourceName())
	}
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	s.ownsSlot = s.ownsSlot || s.namesSlot(cp, srv)
	return cp, s.res.CheckNoCopy(ctx, cp)
}

// identity returns the identity of the slot as far as SQL shows it: SystemID is empty if the role cannot read it.
func (s *Starter) identity(srv *slot.Server) publish.Identity {
	return history.Named(srv, s.slotName()).Identity
}
