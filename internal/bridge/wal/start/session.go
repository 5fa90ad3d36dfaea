package start

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/parker"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/tablecopy"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/login"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// runSession prepares the slot and runs the session. The order matters: the intention is saved before the slot is created, the
// publication is created before the slot, and the session reads the checkpoint only when it holds the slot.
func (s *Starter) runSession(ctx context.Context, next pipeline.StartMode, found *findings, streams []*publish.Stream) error {
	cp := found.checkpoint
	o := s.sessionOptions(next, found, streams)

	// 1. Read the published tables, and record signs of a lost history, before a new slot and its checkpoint hide them.
	reading, err := s.tableWatcher.Read(ctx, found.sql, isFirst(next))
	if err != nil {
		return err
	}
	lostHistory, err := s.recordLostHistory(ctx, found.sql, &o, cp)
	if err != nil {
		return err
	}

	// 2. Create the slot, or check the publications of the existing one. After a crash, the saved phase shows what a new slot was for.
	if next.MakesSlot() {
		if _, err := s.res.Records().NarrowGap(ctx); kvrecord.UnlessDamaged(err) != nil { // the phase hides that an earlier replay has ended
			return err
		}
		if err := pipeline.SavePhase(ctx, s.res, cp, next, streams); err != nil {
			return err
		}
		created, err := s.createSlot(ctx, next, found)
		if err != nil {
			return err
		}
		defer created.Release()
		o.Created = created
	} else if err := s.prepareExistingSlot(ctx, &o, found); err != nil {
		return err
	}

	// 3. Record from which rows on the slot publishes. Only a slot that exists can show that.
	sql := found.sql
	boundaries := s.prepareBoundaries(sql, &o, cp)
	o.BeforeRows = func(ctx context.Context) {
		defer found.closeSQL(ctx) // this is its last use
		s.beginVerifying(ctx, sql, boundaries.Checkpoint)
	}
	o.KeepRecords = boundaries.KeepSelections
	record := func(ctx context.Context) error {
		if err := s.recordOutboxes(ctx, sql, next, cp, boundaries); err != nil || !lostHistory {
			return err
		}
		return s.endLostHistory(ctx, sql, next)
	}
	// Instances without the start lock compete for a slot that is resumed, so only its winner may record. Any other start records first,
	// because it must save its checkpoint at once when it has the slot: until then, those instances take it for a stranger.
	if next == pipeline.ModeResume {
		o.Record = record
	} else if err := record(ctx); err != nil {
		return err
	}

	// 4. Run the session, which takes the slot.
	if err := s.planTables(ctx, sql, &o, cp, reading, lostHistory); err != nil {
		return err
	}
	session := pipeline.NewSession(s.res, o)
	session.UseCopier(tablecopy.New)
	if err := session.ReadTables(ctx, sql); err != nil {
		return err
	}
	if cp == nil && !next.MakesSlot() { // so that other instances know whose slot it is
		if err := pipeline.SavePhase(ctx, s.res, nil, next, streams); err != nil {
			return err
		}
	}
	s.ownsSlot = true
	s.Observer.BeforeSession(ctx)
	err = session.Run(pgsession.Offer(ctx, sql))
	s.rememberEnd(session, err)
	if o.Created != nil && session.Walsender.PID != 0 {
		s.usedOwnSlot = true
	}
	return err
}

// sessionOptions returns the options that are known before the slot is prepared.
func (s *Starter) sessionOptions(next pipeline.StartMode, found *findings, streams []*publish.Stream) pipeline.Options {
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
		OldRows:      oldrows.CopyAll,
		ReplayOnly:   s.replayOnly(),
		Postgres:     pipeline.Postgres{Connect: connectSlot, WatchShutdown: watchShutdown, Drift: s.drift, Tables: s.tableWatcher},
	}
	if next == pipeline.ModeReplay {
		o.OldRows = s.replayOptions().CopyMissing
	}
	if srv.Slot != nil && cp != nil {
		o.PreviousEnd = drift.Point{At: cp.CommittedAt, LSN: srv.Slot.Confirmed}
	}
	return o
}

// prepareExistingSlot checks the publications of a slot that is resumed or adopted. Only a resumed one has a catalog to compare them with.
func (s *Starter) prepareExistingSlot(ctx context.Context, o *pipeline.Options, found *findings) error {
	if err := s.source.EnsureFeatures(ctx, found.sql, false); err != nil {
		return err
	}
	var saved *publish.Checkpoint
	if o.Mode == pipeline.ModeResume {
		saved = found.checkpoint
		o.Baseline = saved.Catalog
	}
	return s.drift.Begin(ctx, found.sql, found.server, saved)
}

// rememberEnd keeps what the next start has to know about a session that has ended with err.
func (s *Starter) rememberEnd(session *pipeline.Session, err error) {
	s.allAbsent = errors.Is(err, errorpolicy.ErrNoPublication)
	s.tablesAbsent = errors.Is(err, slot.ErrChangesAbsent) || s.allAbsent
	if session.Walsender != (slot.Walsender{}) {
		s.walsender = session.Walsender
	}
	if errors.Is(err, slot.ErrFeaturesAbsent) {
		s.featuresFrom = session.WALEnd() // the publication was checked before this LSN was read
	}
}

// recordOutboxes stores how this instance publishes its outboxes, and from which rows on.
func (s *Starter) recordOutboxes(ctx context.Context, sql *pgx.Conn, next pipeline.StartMode, cp *publish.Checkpoint, boundaries *unsent.Recorder) error {
	for _, o := range s.source.Outboxes {
		if _, err := s.res.Records().RecordIDs(ctx, sql, o); err != nil {
			return err
		}
	}
	if err := s.recordTakeovers(ctx, next, cp); err != nil { // after the snapshot, so that it covers the rows that the copy skips
		return err
	}
	return boundaries.RecordBoundaries(ctx)
}

func connectSlot(ctx context.Context, c slot.Config) (pipeline.Replication, error) {
	return slot.Connect(ctx, c)
}

// prepareBoundaries tells the observer where a session begins, and returns the recorder of its boundaries. It also sets
// o.RestartAfter. The slot must exist, as o.Created or o.Found.
func (s *Starter) prepareBoundaries(sql *pgx.Conn, o *pipeline.Options, cp *publish.Checkpoint) *unsent.Recorder {
	recorder := &unsent.Recorder{Source: s.source, NATS: s.res.Conn, SQL: sql, Checkpoint: cp, Replay: o.Mode == pipeline.ModeReplay}
	if isFirst(o.Mode) {
		recorder.Checkpoint = nil
	}
	if o.Mode == pipeline.ModeCopy {
		recorder.Snapshot = o.Created.Snapshot
	}
	if o.Created != nil {
		o.RestartAfter = s.Observer.BeginsAt(o.Created.ConsistentPoint)
	} else {
		o.RestartAfter = s.Observer.BeginsAt(o.Found.Confirmed)
	}
	return recorder
}

// watchShutdown is slot.Watch, but gives its connection up if a command finds none free. A shutdown of PostgreSQL then waits until the
// session has confirmed what it has received, or has failed.
func watchShutdown(ctx context.Context, c slot.Config, onShutdown func()) error {
	watching, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		select {
		case <-login.Crowded(ctx):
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
