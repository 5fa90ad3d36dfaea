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
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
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
	// stored is the checkpoint as NATS has it, or nil if there is none.
	stored *publish.Checkpoint
	// checkpoint is the checkpoint from which to continue. It equals stored, with one exception: it is nil if an
	// earlier first start has saved only its phase, and then got no slot. Such a source has not begun.
	checkpoint *publish.Checkpoint
	// lost says why PostgreSQL has invalidated the slot, or is nil. A lost slot does not end the start at once, because
	// a replay may replace the slot.
	lost error
	// described holds the outboxes as the start has found them. It serves until the slot is created or won. For the
	// question of a command it is nil, until describe is called.
	described source.Described
	// schemaErr says which outbox has columns that do not fit its configured mapping, or is nil. With this error, no
	// new slot is created. If the slot exists, the start goes on, and the session deals with that outbox.
	schemaErr error
}

// describe returns f.described, and reads it if that is needed.
func (f *findings) describe(ctx context.Context, src *source.Source) (_ source.Described, err error) {
	if f.described == nil {
		f.described, err = src.Describe(ctx, f.sql)
	}
	return f.described, err
}

// closeSQL closes whichever connection f.sql holds at the time of the call. createSlot replaces that connection.
func (f *findings) closeSQL(ctx context.Context) { source.CloseSQL(ctx, f.sql) }

// Run inspects PostgreSQL and NATS, decides how to start, and runs one session. Steps 1 to 6 create no slot, stream or
// bucket, and save no checkpoint. So a start that is refused in these steps leaves nothing behind that a later start
// could mistake for progress.
func (s *Starter) Run(ctx context.Context) error {
	defer s.unlock()

	// 1. Inspect PostgreSQL. Even an instance that will only stand by notes which server it is connected to. After a
	// failover, that note distinguishes this instance from a bridge that runs on a copy of the database.
	sql, srv, err := s.inspect(ctx)
	found := &findings{sql: sql, server: srv, lost: source.LostSlot(err)}
	if err != nil && found.lost == nil {
		return err
	}
	defer found.closeSQL(ctx)
	if found.described, err = s.source.Describe(ctx, sql); err != nil {
		return err
	}
	found.schemaErr = s.source.CheckColumns(ctx, sql, found.described)
	if found.schemaErr != nil && !errorpolicy.IsSchema(found.schemaErr) {
		return found.schemaErr
	}
	if err := s.res.FindServer(ctx, s.Lock, sql); err != nil {
		return err
	}

	// 2. Stand by while another process holds the slot. Decide nothing yet, because that process is still changing the
	// checkpoint.
	if srv.Slot != nil && srv.Slot.ActivePID != 0 {
		return s.waitForHolder(ctx, sql, srv)
	}

	// 3. Take the start lock, which lets one process at a time create or replace the slot. But first check that the
	// source is not published from another server. If this database is a copy, the advice in the errors of later steps
	// would make it publish as if it were the original. That check also connects to NATS, so an instance that cannot
	// reach NATS never holds the lock and delays no other instance.
	if err := s.checkOwner(ctx, srv); err != nil {
		return s.moreSerious(err, found.lost)
	}
	if err := s.lock(ctx, sql); err != nil {
		return err
	}

	// 4 to 8. The start keeps the lock until its session ends. It releases the lock earlier if it has to stand by for
	// an unfinished replay.
	err = s.runLocked(ctx, s.Lock, found)
	if replaying, ok := errors.AsType[*replayingError](err); ok {
		return s.yieldToReplay(ctx, replaying)
	}
	return err
}

// runLocked is the part of Run that needs the start lock. Each step that writes takes the lock as an argument.
func (s *Starter) runLocked(ctx context.Context, lock *slotlock.Lock, found *findings) (err error) {
	// 4. Read the checkpoint. Step 1 has inspected the slot without the lock, so check that the slot has not changed
	// since.
	found.stored, err = s.loadCheckpoint(ctx, found.server)
	if err != nil {
		return s.moreSerious(err, found.lost)
	}
	if err := s.checkSameSlot(ctx, found.sql, found.server.Slot); err != nil {
		return err
	}
	found.checkpoint = history.UnlessRefused(found.stored, found.server.Slot != nil)
	// The checkpoint has vanished since the replay was asked for, so the source was removed. A replay must not begin it
	// anew.
	if found.checkpoint == nil && s.Replay != nil {
		return overtaken()
	}

	// 5. Check that the configuration and the slot fit what was published before. Step 6 treats a missing checkpoint as
	// a first start. So other reasons for a missing checkpoint, such as a renamed source or data lost in NATS, must be
	// ruled out here.
	if err := s.checkSameSource(ctx, found); err != nil {
		return err
	}
	if err := s.checkSlotIsOurs(ctx, found); err != nil {
		return err
	}

	// 6. Decide how to start. Check now that this mode can succeed, while the old slot and checkpoint are still
	// untouched.
	mode, err := s.decideMode(ctx, found)
	if err != nil {
		return err
	}
	if err := s.checkMode(ctx, mode, found); err != nil {
		return err
	}

	// 7. Prepare NATS before a slot is created. A slot whose rows cannot be stored would only retain WAL.
	streams, err := s.prepareNATS(ctx, lock, found)
	if err != nil {
		return err
	}

	// 8. Create or take the slot, and publish.
	return s.runSession(ctx, lock, mode, found, streams)
}

// waitForHolder stands by until the slot is free, unless a bridge of another source holds it. It closes sql before it
// waits.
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

// moreSerious chooses which of two errors to report. loadErr comes from NATS or from a record in NATS. lost says why
// the slot is lost, and may be nil. The first case that applies decides:
//
//   - loadErr says that another server owns the source: loadErr.
//   - The slot is lost, and no replay may replace it: lost, as a fatal error.
//   - Otherwise: loadErr.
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

// checkSameSlot returns ErrConcurrentStart if the slot has changed since this start inspected it. Call it after reading
// something that looks like a loss. For example, this start finds no slot, another instance then creates the slot and
// saves a checkpoint, and this start reads that checkpoint. The slot would seem to have been dropped. The start lock
// does not rule this out, because an instance that cannot use the lock goes on without it.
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

// checkSameSource refuses a configuration that would change message ids or source.kind, or that leaves out a formerly
// published outbox by accident. It also reads the definitions of the published tables. The subjects of a table depend
// on its columns, and later steps search the streams by these subjects.
func (s *Starter) checkSameSource(ctx context.Context, found *findings) error {
	if err := s.res.Earlier().CheckIDsOf(ctx, found.sql, found.described); err != nil {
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

// checkSlotIsOurs refuses an existing slot that something has read, although no checkpoint shows that the slot belongs
// to this source. It looks for a renamed source and for a lost checkpoint first, because each has its own advice. The
// last check, checkUnread, would only report that an unknown program has read the slot.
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
	// The refusal may rest on rows that were counted in the outboxes. If another instance has created the slot
	// meanwhile, that slot may deliver those rows, so start again instead of refusing.
	if refusal != nil {
		if err := s.checkSameSlot(ctx, found.sql, found.server.Slot); errors.Is(err, errorpolicy.ErrConcurrentStart) {
			return 0, err
		}
	}
	return mode, refusal
}

// yieldToReplay is called if the checkpoint shows an unfinished replay, which this start may not continue. A bridge
// that a command has started returns an error. A regular bridge stands by.
func (s *Starter) yieldToReplay(ctx context.Context, replaying *replayingError) error {
	if s.isOneShot() {
		return &exitcode.Error{Code: exitcode.SlotLost, Err: replaying, Hint: "finish the replay first"}
	}
	return s.standbyForReplay(ctx, replaying)
}

// checkMode checks the chosen way to start, such as a first copy, a replay or a resume, before anything is changed.
// It returns an error if this process is only to replay, and the replay has been finished meanwhile. It also returns
// an error if the start would fail after it has created a slot, because that slot would only retain WAL.
func (s *Starter) checkMode(ctx context.Context, mode pipeline.StartMode, found *findings) error {
	switch {
	case s.replayOnly() && mode == pipeline.ModeResume && s.usedOwnSlot:
		// This process has finished the replay in an earlier attempt, but got no answer when it saved the last
		// checkpoint.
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

// readState gathers the facts from which the mode of a start is decided. It changes nothing. Both tidegate run and
// tidegate doctor call it, so they cannot disagree.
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
		gap:        func() string { return s.describeGap(ctx, found, cp) },
		rows:       func() (int64, string, error) { return s.countRows(ctx, found) },
		ordered:    func(next pipeline.StartMode) error { return s.checkOrder(ctx, found, next) },
		tables:     func() error { return s.checkFirstTables(ctx, sql) },
		deletes:    len(s.source.LeftOut()) > 0,
		lost:       found.lost,
		hasEvents:  hasEvents,
	}, err
}

// hasEarlierEvents reports whether the streams hold events of this source, although slot and checkpoint are both
// missing. An initial copy could then store those events twice, so it logs a warning if slot.snapshot is publish. With
// slot.snapshot: skip there is no copy, and the result is false.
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

// inspect connects to PostgreSQL, and reads the state of server and slot. If the server is a primary, it notes that for
// AwaitsPromotion.
func (s *Starter) inspect(ctx context.Context) (*pgx.Conn, *slot.Server, error) {
	sql, srv, err := s.source.Inspect(ctx)
	if srv != nil && !srv.Standby {
		s.sawPrimary = true
	}
	return sql, srv, err
}

// loadCheckpoint returns the checkpoint, or nil if there is none. It creates no bucket in NATS. It returns an error if
// this server is known to be a copy of the server that owns the source. It sets s.ownsSlot if the checkpoint names this
// slot.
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
