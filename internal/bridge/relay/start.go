package relay

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/process/health"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/format1"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/parker"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/streamcheck"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/tablecopy"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// start inspects PostgreSQL and NATS, decides how to start, and runs one session.
func (b *Relay) start(ctx context.Context) error {
	if b.Resources.Source.Polls() {
		return b.poll(ctx)
	}
	sql, srv, err := b.inspect(ctx)
	lost := source.LostSlot(err)
	if err != nil && lost == nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	schemaErr := b.Resources.Source.CheckColumns(ctx, sql)
	if schemaErr != nil && !errorpolicy.IsSchema(schemaErr) {
		return schemaErr
	}
	if err := b.findServer(ctx, sql); err != nil {
		return err
	}
	if srv.Slot != nil && srv.Slot.ActivePID != 0 {
		if err := b.checkHolder(ctx, sql, srv); err != nil {
			return err
		}
		b.terminateOrphan(ctx, sql, srv.Slot)
		source.CloseSQL(ctx, sql)
		return b.standBy(ctx, srv)
	}
	cp, err := b.loadCheckpoint(ctx, srv)
	if err != nil {
		if errors.Is(err, errStartAgain) || errorpolicy.IsDrift(err) {
			return err
		}
		if lost != nil && !b.mayReplaceSlot() { // the lost slot is the more serious problem
			return errorpolicy.Fatal(lost)
		}
		return err
	}
	if err := b.Resources.Source.Records(b.Resources.Conn).CheckIDs(ctx, sql); err != nil {
		return err
	}
	if err := b.Resources.Source.DescribeTablesOf(ctx, sql, cp); err != nil {
		return err
	}
	if err := cmp.Or(b.Resources.Source.Records(b.Resources.Conn).CheckKind(ctx), b.checkOutboxesKept(cp)); err != nil {
		return err
	}
	if cp == nil && srv.Slot != nil {
		if err := b.checkSourceName(ctx, srv); err != nil {
			return err
		}
		if lost == nil {
			if err := b.checkpointMissing(ctx, srv.Slot); err != nil {
				return err
			}
		}
	}
	if srv.Slot != nil && lost == nil && b.isUnproven(cp) {
		if err := b.checkUnread(ctx, sql, srv); err != nil {
			return err
		}
	}
	found := b.startState(ctx, sql, srv, cp)
	found.lost = lost
	if found.hasEvents, err = b.hasEarlierEvents(ctx, srv, cp); err != nil {
		return err
	}
	next, err := found.decide()
	if replaying := (*replayingError)(nil); errors.As(err, &replaying) {
		if b.oneShot {
			return &exitcode.Error{Code: exitcode.SlotLost, Err: replaying, Hint: "finish the replay first"}
		}
		return b.standbyForReplay(ctx, replaying)
	}
	if err != nil {
		return err
	}
	if b.replayOnly() && next == pipeline.ModeResume { // another replay has finished in the meantime
		return pipeline.ErrReplayed
	}
	if schemaErr != nil && next.MakesSlot() {
		return schemaErr
	}
	if next == pipeline.ModeReplay {
		if err := b.checkReplay(ctx, sql, srv, cp); err != nil {
			return err
		}
	}
	if err := b.openCheckpoints(ctx, cp); err != nil {
		return err
	}
	streams, err := b.ensureStreams(ctx, cp)
	if err != nil {
		return err
	}
	state := format1.State{Source: b.Resources.Source, SQL: sql, NATS: b.Resources.Conn, Checkpoint: cp}
	if err := state.Upgrade(ctx, b.Resources.Checkpoints, srv); err != nil {
		return err
	}
	return b.runSession(ctx, next, cp, sql, srv, streams, schemaErr)
}

func (b *Relay) startState(ctx context.Context, sql *pgx.Conn, srv *slot.Server, cp *publish.Checkpoint) startState {
	return startState{
		slotName: b.Resources.Source.Slot.Slot, slot: srv.Slot, checkpoint: cp,
		here:   b.identity(srv),
		create: b.Resources.Config.Slot.Create, snapshot: b.Resources.Config.Slot.Snapshot, isReplay: b.replay != nil, onLost: b.Resources.Config.Slot.OnLost == "replay",
		gap:     func() string { return b.countGap(ctx, sql, cp) },
		rows:    func() (int64, string, error) { return b.countRows(ctx, sql) },
		ordered: func(next pipeline.StartMode) error { return b.checkOrder(ctx, sql, next) },
		tables:  func() error { return b.checkFirstTables(ctx, sql) },
		deletes: len(b.Resources.Source.LeftOut()) > 0,
	}
}

// hasEarlierEvents reports whether an initial copy could repeat events that the streams hold. It warns if that copy is configured.
func (b *Relay) hasEarlierEvents(ctx context.Context, srv *slot.Server, cp *publish.Checkpoint) (bool, error) {
	r := b.Resources
	if cp != nil || srv.Slot != nil || r.Config.Slot.Snapshot == "skip" {
		return false, nil
	}
	last, err := r.Source.Records(r.Conn).LastPublished(ctx)
	if err != nil || last.IsZero() {
		return false, errorpolicy.FromNATS(err)
	}
	if r.Config.Slot.Snapshot == "publish" {
		r.Log.Warn("this source has published before; slot.snapshot: publish stores the events of its remaining rows again, under the same message ids")
	}
	return true, nil
}

// runSession prepares the slot and runs the session. The order matters: the intention is saved before the slot is created, the
// publication is created before the slot, and the session reads the checkpoint only when it holds the slot.
func (b *Relay) runSession(ctx context.Context, next pipeline.StartMode, cp *publish.Checkpoint, sql *pgx.Conn, srv *slot.Server, streams []*publish.Stream, schemaErr error) error {
	o := pipeline.Options{
		Mode: next, DatabaseOID: srv.DatabaseOID, Streams: streams, Found: srv.Slot, Unreadable: schemaErr, FeaturesFrom: b.featuresFrom,
		Parker: parker.New, OldRows: oldrows.CopyAll, ReplayOnly: b.replayOnly(),
		Postgres: pipeline.Postgres{Connect: connectSlot, WatchShutdown: slot.Watch, Drift: b.Drift, Tables: b.TableWatcher},
	}
	if next == pipeline.ModeReplay {
		o.OldRows = b.replayOptions().CopyMissing
	}
	if srv.Slot != nil && cp != nil {
		o.PreviousEnd = drift.Point{At: cp.CommittedAt, LSN: srv.Slot.Confirmed}
	}
	reading, err := b.TableWatcher.Read(ctx, sql, isFirst(next))
	if err != nil {
		return err
	}
	lostHistory, err := b.recordLostHistory(ctx, sql, &o, cp)
	if err != nil {
		return err
	}
	if next.MakesSlot() {
		if err := pipeline.SavePhase(ctx, b.Resources, cp, next, streams); err != nil {
			return err
		}
		created, err := b.createSlot(ctx, next, sql, srv)
		if err != nil {
			return err
		}
		defer created.Release()
		o.Created = created
	} else {
		if err := b.Resources.Source.EnsureFeatures(ctx, sql, false); err != nil {
			return err
		}
		var saved *publish.Checkpoint
		if next == pipeline.ModeResume {
			saved, o.Baseline = cp, cp.Catalog
		}
		if err := b.Drift.Begin(ctx, sql, srv, saved); err != nil {
			return err
		}
	}
	boundaries := b.prepareBoundaries(sql, &o, cp)
	o.BeforeRows = func(ctx context.Context) { b.beginVerifying(ctx, boundaries.Checkpoint) }
	o.KeepRecords = boundaries.KeepSelections
	record := func(ctx context.Context) error {
		if err := b.recordOutboxes(ctx, sql, next, cp, boundaries); err != nil || !lostHistory {
			return err
		}
		return b.endLostHistory(ctx, sql, next)
	}
	// Standbys with other configurations compete for a slot that is resumed, so only its winner may record. Any other start records first,
	// because it must save its checkpoint at once when it has the slot: until then, other instances disturb it, or take it for a stranger.
	resumes := next == pipeline.ModeResume
	if resumes {
		o.Record = func(ctx context.Context) error {
			defer source.CloseSQL(ctx, sql)
			return record(ctx)
		}
	} else if err := record(ctx); err != nil {
		return err
	}
	if err := b.planTables(ctx, sql, &o, cp, reading, lostHistory); err != nil {
		return err
	}
	s := pipeline.NewSession(b.Resources, o)
	s.UseCopier(tablecopy.New)
	if err := s.ReadTables(ctx, sql); err != nil {
		return err
	}
	if !resumes {
		source.CloseSQL(ctx, sql)
	}
	if cp == nil && !next.MakesSlot() { // so that other instances know whose slot it is
		if err := pipeline.SavePhase(ctx, b.Resources, nil, next, streams); err != nil {
			return err
		}
	}
	b.hasHistory = true
	err = s.Run(ctx)
	b.allAbsent = errors.Is(err, errorpolicy.ErrNoPublication)
	b.tablesAbsent = errors.Is(err, slot.ErrChangesAbsent) || b.allAbsent
	if s.Walsender != (slot.Walsender{}) {
		b.walsender = s.Walsender
	}
	if errors.Is(err, slot.ErrFeaturesAbsent) {
		b.featuresFrom = s.WALEnd() // the publication was checked before this LSN was read
	}
	return err
}

// recordOutboxes stores how this instance publishes its outboxes, and from which rows on.
func (b *Relay) recordOutboxes(ctx context.Context, sql *pgx.Conn, next pipeline.StartMode, cp *publish.Checkpoint, boundaries *unsent.Recorder) error {
	for _, o := range b.Resources.Source.Outboxes {
		if _, err := b.Resources.Source.Records(b.Resources.Conn).RecordIDs(ctx, sql, o); err != nil {
			return err
		}
	}
	if err := b.recordTakeovers(ctx, next, cp); err != nil { // after the snapshot, so that it covers the rows that the copy skips
		return err
	}
	return boundaries.RecordBoundaries(ctx)
}

func connectSlot(ctx context.Context, c slot.Config) (pipeline.Replication, error) {
	return slot.Connect(ctx, c)
}

// createSlot creates the publication and the slot. A slot that the start has found is dropped first. Either an initial copy was
// interrupted, so nothing was ever confirmed on that slot and its snapshot is gone, or the slot is lost and a replay reuses its
// name. A slot that another instance has created since is not dropped.
func (b *Relay) createSlot(ctx context.Context, next pipeline.StartMode, sql *pgx.Conn, srv *slot.Server) (*slot.Created, error) {
	if next != pipeline.ModeCreate && srv.Slot != nil {
		if err := slot.DropSlot(ctx, sql, b.Resources.Source.Slot.Slot); err != nil && !errorpolicy.IsMissingSlot(err) {
			return nil, err
		}
	}
	if err := b.Resources.Source.EnsurePublication(ctx, sql, b.Resources.Source.Slot.Tables, b.Resources.Config.Slot.Create); err != nil {
		return nil, err
	}
	if err := b.Resources.Source.EnsureFeatures(ctx, sql, b.Resources.Config.Slot.Create); err != nil {
		return nil, err
	}
	if err := b.Drift.Begin(ctx, sql, srv, nil); err != nil {
		return nil, err
	}
	at := b.Resources.Source.Slot
	at.CreateWaits = b.logBlockers()
	defer b.Resources.Health.Clear(health.ProblemSlot)
	created, err := slot.CreateSlot(ctx, at, next != pipeline.ModeCreate)
	var refusal *pgconn.PgError
	if errors.As(err, &refusal) && refusal.Code == "42710" { // duplicate_object
		return nil, fmt.Errorf("create slot %s: %w", b.Resources.Source.Slot.Slot, errorpolicy.ErrConcurrentStart)
	}
	if err != nil {
		return nil, err
	}
	b.Resources.Log.Info("created the slot", "slot", b.Resources.Source.Slot.Slot, "publication", b.Resources.Source.Slot.Publication, "lsn", created.ConsistentPoint.String())
	return created, nil
}

// logBlockers returns a function that logs and reports the open transactions for which the creation of the slot waits.
func (b *Relay) logBlockers() func([]slot.Blocker) {
	last := ""
	return func(open []slot.Blocker) {
		b.Resources.Health.Report(health.ProblemSlot, "slot creation is waiting for open transactions: "+open[0].String())
		if open[0].XID != last {
			last = open[0].XID
			b.Resources.Log.Warn("slot creation is waiting for open transactions", "slot", b.Resources.Source.Slot.Slot, "oldest", open[0].String(), "transactions", len(open))
		}
	}
}

// inspect calls Inspect, and records that postgres.url has led to a primary.
func (b *Relay) inspect(ctx context.Context) (*pgx.Conn, *slot.Server, error) {
	sql, srv, err := b.Resources.Source.Inspect(ctx)
	b.sawPrimary = b.sawPrimary || srv != nil && !srv.Standby
	return sql, srv, err
}

// loadCheckpoint returns the checkpoint, unless the source belongs to another server. It creates no bucket.
func (b *Relay) loadCheckpoint(ctx context.Context, srv *slot.Server) (cp *publish.Checkpoint, err error) {
	if err := b.dialNATS(ctx); err != nil {
		return nil, err
	}
	if err := b.checkServer(ctx, srv); err != nil {
		return nil, err
	}
	if b.Resources.Checkpoints != nil {
		cp, err = b.Resources.Checkpoints.Load(ctx, b.Resources.Config.Source.Name)
	} else {
		cp, err = owner.ReadCheckpoint(ctx, b.Resources.Conn, b.Resources.Config.Source.Name)
	}
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	b.hasHistory = b.hasHistory || b.namesSlot(cp, srv)
	return cp, b.checkNoCopy(ctx, cp)
}

// openCheckpoints opens or creates the bucket, unless that is done. It must still have the checkpoint on which the start was decided.
func (b *Relay) openCheckpoints(ctx context.Context, decided *publish.Checkpoint) error {
	if b.Resources.Checkpoints != nil {
		return nil
	}
	points, err := publish.OpenCheckpoints(ctx, b.Resources.Conn, b.Resources.Source.Replicas(), jetstream.FileStorage)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	b.Resources.Checkpoints = points
	cp, err := points.Load(ctx, b.Resources.Config.Source.Name)
	if err == nil && ((cp == nil) != (decided == nil) || cp != nil && !cp.WrittenAt.Equal(decided.WrittenAt)) {
		return errorpolicy.ErrConcurrentStart
	}
	return errorpolicy.FromNATS(err)
}

// ensureStreams creates or checks the streams of all outboxes and the bucket of parked rows. A stream is never created again if
// the checkpoint refers to messages in it.
func (b *Relay) ensureStreams(ctx context.Context, cp *publish.Checkpoint) ([]*publish.Stream, error) {
	b.Resources.Source.RecallSubjects(cp)
	var streams []*publish.Stream
	for _, sc := range b.Resources.Config.Streams {
		subjects := b.Resources.Source.Subjects(sc.Name)
		if len(subjects) == 0 {
			continue
		}
		named := cp.Records(sc.Name)
		s, err := b.Resources.Conn.EnsureStream(ctx, source.StreamConfig(sc), subjects, named)
		if lost := (*publish.LostError)(nil); named && errors.As(err, &lost) {
			history.SetLostRange(lost, cp.Fingerprints[sc.Name], cp.Newest(sc.Name))
			err = streamcheck.WithPosition(err, cp)
		}
		if err != nil {
			return nil, errorpolicy.FromNATS(err)
		}
		s.AtomicBatches = s.AtomicBatches && sc.Batches
		streams = append(streams, s)
		for _, o := range b.Resources.Source.All() {
			if o.StreamName == sc.Name {
				o.Stream = s
			}
		}
	}
	var err error
	if b.Resources.Bucket, err = b.Resources.Conn.EnsureParkedBucket(ctx, b.Resources.Source.Replicas(), cp.Records(publish.ParkedStream), parking.Prefixes(b.Resources.Config.Source.Name)...); err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	return append(streams, b.Resources.Bucket), nil
}

// identity returns the identity of the slot as far as SQL shows it: SystemID is empty if the role cannot read it.
func (b *Relay) identity(srv *slot.Server) publish.Identity {
	return history.Named(srv, b.Resources.Source.Slot.Slot).Identity
}
