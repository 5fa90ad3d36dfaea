package start

import (
	"context"
	"errors"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/parker"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/tablecopy"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// runSession prepares the slot and runs the session. The order matters in three places:
//
//   - The checkpoint records the phase of the start before the slot is created. So after a crash, the next start knows
//     what the slot was created for.
//   - The publication is created before the slot, because PostgreSQL cannot decode WAL that is older than the
//     publication.
//   - The session reads the checkpoint only when it holds the slot, so that no other session is still changing the
//     checkpoint.
func (s *Starter) runSession(ctx context.Context, lock *slotlock.Lock, next pipeline.StartMode, found *findings, streams []*publish.Stream) error {
	cp := found.checkpoint
	o := s.sessionOptions(lock, next, found, streams)

	// 1. Read the definitions of the published tables. Then look whether rows may have been missed: the database was
	// restored, or an earlier slot has vanished. If so, record that in NATS, so that a recovery looks for those rows.
	// Once a new slot and its checkpoint exist, nothing would show it any more.
	reading, err := s.tableWatcher.Read(ctx, found.sql, isFirst(next))
	if err != nil {
		return err
	}
	lostHistory, err := s.recordLostHistory(ctx, lock, found.sql, &o, cp)
	if err != nil {
		return err
	}

	s.drift.Recall(publishedBefore(next, cp))
	s.drift.MayHaveParked = s.mayHaveParked

	// 2. Create the slot, or check the publications of the existing slot. Take the snapshot of the rows that go first.
	snapshot, err := s.prepareSlot(ctx, lock, &o, found)
	if err != nil {
		return err
	}
	if snapshot != nil {
		defer snapshot.Close(ctx)
		o.OldRows = s.oldRows(next, o.Adding, snapshot)
	}

	// 3. Record the boundary of each outbox, which says which of its rows the slot will never send, such as the rows
	// that are older than the slot. That is known only once the slot exists.
	sql := found.sql
	boundaries := s.prepareBoundaries(sql, &o, cp, snapshot)
	var described source.Described // as of the moment when the slot was created or won
	o.BeforeRows = func(ctx context.Context) {
		defer found.closeSQL(ctx) // the session does not need this connection afterwards
		s.beginVerifying(ctx, sql, boundaries.Checkpoint, described)
	}
	o.KeepRecords = boundaries.KeepSelections
	record := func(ctx context.Context) (err error) {
		if described, err = s.source.Describe(ctx, sql); err != nil { // again, because a migration may have ended meanwhile
			return err
		}
		if err := s.checkChangedIDs(ctx, sql, found.described, described); err != nil {
			return err
		}
		if err := s.recordOutboxes(ctx, lock, next, cp, boundaries, described); err != nil || !lostHistory {
			return err
		}
		return s.endLostHistory(ctx, lock, sql, next)
	}
	// When to write these records depends on the mode. Instances that cannot use the start lock go on, and may
	// compete for a slot that is resumed. So a resuming start writes the records only after it has won the slot. Every
	// other start writes them now, because it must save its checkpoint as soon as it holds the slot. Until then, those
	// instances would mistake it for an unknown program that reads their slot.
	if next == pipeline.ModeResume {
		o.Record = record
	} else if err := record(ctx); err != nil {
		return err
	}

	// 4. Run the session, which takes the slot.
	if err := s.planTables(ctx, sql, &o, cp, reading, lostHistory); err != nil {
		return err
	}
	o.Catalog = s.drift.Baseline()
	s.showDeparted(&o)
	session := pipeline.NewSession(s.res, o)
	session.UseCopier(tablecopy.New)
	if err := session.ReadTables(ctx, sql); err != nil {
		return err
	}
	// An existing slot is adopted. Save a checkpoint first, so that other instances know that this source uses the
	// slot.
	if cp == nil && !next.MakesSlot() {
		if err := pipeline.SavePhase(ctx, lock, s.res, nil, next, streams); err != nil {
			return err
		}
	}
	s.ownsSlot = true
	s.res.CheckPermissions(ctx)
	s.Observer.BeforeSession()
	err = session.Run(ctx)
	s.rememberEnd(session, err)
	if next.MakesSlot() && session.Walsender.PID != 0 {
		s.usedOwnSlot = true
	}
	return err
}

// sessionOptions returns the options that are known before the slot is prepared.
func (s *Starter) sessionOptions(lock *slotlock.Lock, next pipeline.StartMode, found *findings, streams []*publish.Stream) pipeline.Options {
	srv := found.server
	cp := found.checkpoint
	o := pipeline.Options{
		Mode:         next,
		DatabaseOID:  srv.DatabaseOID,
		Streams:      streams,
		Found:        srv.Slot,
		Unreadable:   found.schemaErr,
		FeaturesFrom: s.featuresFrom,
		Parker:       parker.New,
		ReplayOnly:   s.replayOnly(),
		Postgres: pipeline.Postgres{
			Connect: found.connectSlot(lock), WatchShutdown: watchShutdown, Drift: s.drift, Tables: s.tableWatcher, Server: s.drift,
		},
	}
	if srv.Slot != nil && cp != nil {
		o.PreviousEnd = drift.Point{At: cp.CommittedAt, LSN: srv.Slot.Confirmed}
	}
	return o
}

// oldRows returns the function that publishes the rows of a snapshot.
func (s *Starter) oldRows(mode pipeline.StartMode, adding []string, from *oldrows.Snapshot) pipeline.OldRows {
	return func(ctx context.Context, session *pipeline.Session, left publish.Checkpoint) error {
		if mode == pipeline.ModeReplay {
			return s.replayOptions(&left).CopyMissing(ctx, session, from, left)
		}
		outboxes := s.source.Outboxes
		if mode == pipeline.ModeResume {
			outboxes = slices.DeleteFunc(slices.Clone(outboxes), func(o *source.Outbox) bool { return !slices.Contains(adding, o.Table.Name) })
		}
		return oldrows.CopyAll(ctx, session, from, outboxes)
	}
}

// rememberEnd keeps what the next start has to know about a session that has ended with err.
func (s *Starter) rememberEnd(session *pipeline.Session, err error) {
	s.allAbsent = errors.Is(err, errorpolicy.ErrNoPublication)
	s.tablesAbsent = errors.Is(err, slot.ErrChangesAbsent) || s.allAbsent
	if session.Walsender != (slot.Walsender{}) {
		s.walsender = session.Walsender
	}
	if errors.Is(err, slot.ErrFeaturesAbsent) {
		// The start had found the features' publication before the session read this LSN, so the publication existed by
		// then.
		s.featuresFrom = session.WALEnd()
	}
}

// checkChangedIDs repeats the check of the message ids for the outboxes whose keys a migration has changed since the start checked them.
// Otherwise their new form would be recorded unchecked, and no later start would refuse it.
func (s *Starter) checkChangedIDs(ctx context.Context, sql *pgx.Conn, checked, now source.Described) error {
	changed := now.WithOtherKeysThan(checked)
	if len(changed) == 0 {
		return nil
	}
	return s.res.Earlier().CheckIDsOf(ctx, sql, changed)
}

// recordOutboxes stores three records in NATS for each outbox, where they apply: how its message ids are made, which of
// its rows were published before tidegate took the table over, and which rows the slot will never send.
func (s *Starter) recordOutboxes(ctx context.Context, lock *slotlock.Lock, next pipeline.StartMode, cp *publish.Checkpoint, boundaries *unsent.Recorder, described source.Described) error {
	sql := boundaries.SQL
	ids, err := s.res.Records().ReadIDs(ctx)
	if err != nil {
		return err
	}
	for _, o := range s.source.Outboxes {
		if _, err := s.res.Records().Under(lock).RecordIDs(ctx, sql, ids, o, described.Fitting(o)); err != nil {
			return err
		}
	}
	// This runs after the slot's snapshot was taken, so that the record includes every row that the initial copy skips
	// as published already.
	if err := s.recordTakeovers(ctx, lock, sql, next, cp); err != nil {
		return err
	}
	return boundaries.RecordBoundaries(ctx, lock, described)
}

// connectSlot returns the function that gives the session the lock's replication connection. The stream reads the slot's position on
// f.sql, which is idle then.
func (f *findings) connectSlot(lock *slotlock.Lock) func(context.Context, slot.Config) (pipeline.Replication, error) {
	return func(ctx context.Context, c slot.Config) (pipeline.Replication, error) {
		stream, err := slot.ConnectOn(ctx, lock, c)
		if err != nil {
			return nil, err
		}
		stream.PositionSQL = f.sql
		return stream, nil
	}
}

// prepareBoundaries returns the recorder of the outboxes' boundaries, which say which rows the slot will never send. It
// also tells the observer at which LSN the session begins, and sets o.RestartAfter to the observer's result. The slot
// must exist, as o.Created or o.Found.
func (s *Starter) prepareBoundaries(sql *pgx.Conn, o *pipeline.Options, cp *publish.Checkpoint, snapshot *oldrows.Snapshot) *unsent.Recorder {
	recorder := &unsent.Recorder{Source: s.source, NATS: s.res.Conn, SQL: sql, Checkpoint: cp, Replay: o.Mode == pipeline.ModeReplay}
	if isFirst(o.Mode) {
		recorder.Checkpoint = nil
	}
	if o.Mode == pipeline.ModeCopy {
		recorder.Snapshot = snapshot.Name
	}
	o.RestartAfter = s.Observer.BeginsAt(o.BeginsAt())
	return recorder
}

// watchShutdown calls slot.Watch, which keeps an extra connection open to notice a shutdown of PostgreSQL. If a command
// in this process finds no free connection, watchShutdown closes the extra connection to make room, and only waits for
// ctx. A shutdown then goes unnoticed, and PostgreSQL waits until the session has confirmed all that it has received,
// or has failed.
func watchShutdown(ctx context.Context, c slot.Config, onShutdown func()) error {
	watching, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		select {
		case <-c.Waits.Crowding.Crowded():
			stop()
		case <-watching.Done():
		}
	}()
	if err := slot.Watch(watching, c, onShutdown); watching.Err() == nil {
		return err
	}
	<-ctx.Done()
	return context.Cause(ctx)
}
