package relay

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/parker"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/tablecopy"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/process/errkind"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// runSession prepares the slot and runs the session. The order matters: the intention is saved before the slot is created, the
// publication is created before the slot, and the session reads the checkpoint only when it holds the slot.
func (b *Relay) runSession(ctx context.Context, next pipeline.StartMode, found *findings, streams []*publish.Stream) error {
	sql := found.sql
	cp := found.checkpoint
	o := b.sessionOptions(next, found, streams)

	// 1. Read the published tables, and record signs of a lost history, before a new slot and its checkpoint hide them.
	reading, err := b.TableWatcher.Read(ctx, sql, isFirst(next))
	if err != nil {
		return err
	}
	lostHistory, err := b.recordLostHistory(ctx, sql, &o, cp)
	if err != nil {
		return err
	}

	// 2. Create the slot, or check the publications of the existing one. After a crash, the saved phase shows what a new slot was for.
	if next.MakesSlot() {
		if _, err := b.records().NarrowGap(ctx); kvrecord.UnlessDamaged(err) != nil { // the phase hides that an earlier replay has ended
			return err
		}
		if err := pipeline.SavePhase(ctx, b.Resources, cp, next, streams); err != nil {
			return err
		}
		created, err := b.createSlot(ctx, next, sql, found.server)
		if err != nil {
			return err
		}
		defer created.Release()
		o.Created = created
	} else if err := b.prepareExistingSlot(ctx, &o, found); err != nil {
		return err
	}

	// 3. Record from which rows on the slot publishes. Only a slot that exists can show that.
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

	// 4. Run the session, which takes the slot.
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
	b.ownsSlot = true
	b.renewSharedSQL(ctx)
	err = s.Run(ctx)
	b.rememberEnd(s, err)
	return err
}

// sessionOptions returns the options that are known before the slot is prepared.
func (b *Relay) sessionOptions(next pipeline.StartMode, found *findings, streams []*publish.Stream) pipeline.Options {
	srv := found.server
	cp := found.checkpoint
	o := pipeline.Options{
		Mode:         next,
		DatabaseOID:  srv.DatabaseOID,
		Streams:      streams,
		Found:        srv.Slot,
		Unreadable:   found.schemaErr,
		FeaturesFrom: b.featuresFrom,
		Parker:       parker.New,
		OldRows:      oldrows.CopyAll,
		ReplayOnly:   b.replayOnly(),
		Postgres:     pipeline.Postgres{Connect: connectSlot, WatchShutdown: watchShutdown, Drift: b.Drift, Tables: b.TableWatcher},
	}
	if next == pipeline.ModeReplay {
		o.OldRows = b.replayOptions().CopyMissing
	}
	if srv.Slot != nil && cp != nil {
		o.PreviousEnd = drift.Point{At: cp.CommittedAt, LSN: srv.Slot.Confirmed}
	}
	return o
}

// prepareExistingSlot checks the publications of a slot that is resumed or adopted. Only a resumed one has a catalog to compare them with.
func (b *Relay) prepareExistingSlot(ctx context.Context, o *pipeline.Options, found *findings) error {
	if err := b.source.EnsureFeatures(ctx, found.sql, false); err != nil {
		return err
	}
	var saved *publish.Checkpoint
	if o.Mode == pipeline.ModeResume {
		saved = found.checkpoint
		o.Baseline = saved.Catalog
	}
	return b.Drift.Begin(ctx, found.sql, found.server, saved)
}

// rememberEnd keeps what the next start has to know about a session that has ended with err.
func (b *Relay) rememberEnd(s *pipeline.Session, err error) {
	b.allAbsent = errors.Is(err, errorpolicy.ErrNoPublication)
	b.tablesAbsent = errors.Is(err, slot.ErrChangesAbsent) || b.allAbsent
	if s.Walsender != (slot.Walsender{}) {
		b.walsender = s.Walsender
	}
	if errors.Is(err, slot.ErrFeaturesAbsent) {
		b.featuresFrom = s.WALEnd() // the publication was checked before this LSN was read
	}
}

// recordOutboxes stores how this instance publishes its outboxes, and from which rows on.
func (b *Relay) recordOutboxes(ctx context.Context, sql *pgx.Conn, next pipeline.StartMode, cp *publish.Checkpoint, boundaries *unsent.Recorder) error {
	for _, o := range b.source.Outboxes {
		if _, err := b.records().RecordIDs(ctx, sql, o); err != nil {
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
		if err := b.dropInspectedSlot(ctx, sql, srv.Slot); err != nil {
			return nil, err
		}
	}
	if err := b.source.EnsurePublication(ctx, sql, b.source.Slot.Tables, b.config.Slot.Create); err != nil {
		return nil, err
	}
	if err := b.source.EnsureFeatures(ctx, sql, b.config.Slot.Create); err != nil {
		return nil, err
	}
	if err := b.Drift.Begin(ctx, sql, srv, nil); err != nil {
		return nil, err
	}
	created, err := b.createWithRetries(ctx, next != pipeline.ModeCreate)
	if pgerr.Is(err, pgerr.DuplicateObject) {
		return nil, fmt.Errorf("create slot %s: %w", b.slotName(), errorpolicy.ErrConcurrentStart)
	}
	if err != nil {
		return nil, err
	}
	b.log.Info("created the slot", "slot", b.slotName(), "publication", b.source.Slot.Publication, "lsn", created.ConsistentPoint.String())
	return created, nil
}

// dropInspectedSlot drops the slot, unless another instance has replaced or moved it since it was inspected. One statement checks and
// drops, because this process may be delayed between two.
func (b *Relay) dropInspectedSlot(ctx context.Context, sql *pgx.Conn, inspected *slot.State) error {
	const drop = `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots
		WHERE slot_name = $1 AND coalesce(confirmed_flush_lsn, '0/0') = $2::text::pg_lsn`
	_, err := sql.Exec(ctx, drop, b.slotName(), inspected.Confirmed.String())
	if pgerr.Is(err, pgerr.ObjectInUse, pgerr.UndefinedObject) {
		err = errorpolicy.ErrConcurrentStart
	}
	if err != nil {
		return fmt.Errorf("drop slot %s: %w", b.slotName(), err)
	}
	return nil
}

// createWithRetries creates the slot. While PostgreSQL finds its snapshot too large, it tries again for slot.DefaultCreateTimeout.
func (b *Relay) createWithRetries(ctx context.Context, export bool) (*slot.Created, error) {
	at := b.source.Slot
	at.CreateWaits = b.logBlockers()
	defer b.health.Clear(health.ProblemSlot)

	deadline := time.Now().Add(slot.DefaultCreateTimeout)
	for attempt := 1; ; attempt++ {
		created, err := slot.CreateSlot(ctx, at, export)
		if !errkind.SnapshotTooLarge.Is(err) || time.Now().After(deadline) {
			return created, err
		}

		b.health.Report(health.ProblemSlot, "slot creation is waiting for fewer savepoints: "+err.Error())
		if attempt == 1 {
			b.log.Warn("slot creation failed; retrying", "slot", b.slotName(), "error", err, "hint", slot.Explain(err))
			at.CreateWaits = nil // the waits of further attempts would hide the cause
		}
		if err := retry.Sleep(ctx, time.Second); err != nil {
			return nil, err
		}
	}
}

// logBlockers returns a function that logs and reports the open transactions for which the creation of the slot waits.
func (b *Relay) logBlockers() func([]slot.Blocker) {
	last := ""
	return func(open []slot.Blocker) {
		b.health.Report(health.ProblemSlot, "slot creation is waiting for open transactions: "+open[0].String())
		if open[0].XID != last {
			last = open[0].XID
			b.log.Warn("slot creation is waiting for open transactions", "slot", b.slotName(), "oldest", open[0].String(), "transactions", len(open))
		}
	}
}
