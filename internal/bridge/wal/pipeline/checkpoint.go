package pipeline

import (
	"context"
	"maps"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/streamcheck"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
)

// checkpointing is the loop's state for saving checkpoints. Progress is saved in NATS before it is confirmed to
// PostgreSQL.
type checkpointing struct {
	// saved is the last checkpoint that was written to NATS. It shows whether a copy or a replay is under way.
	saved publish.Checkpoint
	// savedRows is how many rows the publisher had finished (Progress.FinishedRows) when saved was made.
	savedRows uint64
	// renewed is set if saved recorded no new progress, and was written only to show that this bridge is still running.
	renewed bool
	// savedNewest holds the newest message that each stream had acknowledged when saved was made. It is nil before the
	// session's first checkpoint.
	savedNewest streamcheck.Newest
	// catalog is the state of publication and tables that saved contains, as a drift check has verified it. It is nil
	// before the session's first checkpoint.
	catalog  *drift.Catalog
	savedAt  time.Time
	horizons horizons
	seenEnds seenEnds
	// saving is true while a checkpoint is being written.
	saving bool
	// notBefore is when to try again after a failed write.
	notBefore time.Time

	// ledger is the state of the published tables: their definitions, from which commits on their changes are read, and
	// how far their rows are copied. Each checkpoint contains the ledger.
	ledger changes.Ledger
	// ledgerEdits counts the changes of the ledger, and savedEdits is that count as of the saved checkpoint. If they
	// differ, the ledger has unsaved changes.
	ledgerEdits, savedEdits uint64
	// saves holds the calls of AfterSave that wait for a checkpoint.
	saves []awaitedSave
}

const (
	// checkpointEvery is the usual time between checkpoints. A checkpoint is saved sooner if rows or tables wait for
	// it.
	checkpointEvery = time.Second
	// checkpointRetry is the delay after a failed write.
	checkpointRetry = 250 * time.Millisecond
	// checkpointTimeout bounds one write.
	checkpointTimeout = 5 * time.Second
)

// pendingCheckpoint is a checkpoint that is being saved, with what the loop must remember once the write has succeeded.
// All of it describes the tracker and the publisher at one moment.
type pendingCheckpoint struct {
	checkpoint  publish.Checkpoint
	rows        uint64
	confirmable decoder.LSN
	// newest holds the newest message that each stream has acknowledged. The checkpoint is written only if the streams
	// have not lost these messages.
	newest  streamcheck.Newest
	catalog *drift.Catalog
	edits   uint64
	// passesEnds is set if the stream ends in Session.seenEnds have served their purpose with this checkpoint. After
	// the write, the newer stream ends in the field ends replace them. Such ends shorten the read of a stream after a
	// restart: see passedEnds.
	passesEnds bool
	ends       map[string]streamcheck.End

	// endsAdding is set if the checkpoint ends the copy of added outboxes.
	endsAdding bool
	// onlyRenews is set if the checkpoint covers no more messages or transactions than the saved checkpoint. It is then
	// written only to show that this bridge is still running.
	onlyRenews bool
}

// startCheckpoint saves a checkpoint if one is due. It writes in the background, so that publishing continues. Only one
// write runs at a time, and no write begins while NATS is disconnected or is suspected of having lost messages.
//
// A checkpoint that records nothing new is skipped, unless the saved checkpoint is older than owner.RenewEvery. A fresh
// checkpoint shows bridges of other servers, such as a copy of the database, that this server still owns the source.
func (s *Session) startCheckpoint(now time.Time) {
	age := now.Sub(s.savedAt)
	endsCopy := s.saved.IsCopying() && s.copied() // rows from the slot wait for this checkpoint
	awaited := endsCopy || !s.TablesSaved()
	due := age >= checkpointEvery || awaited || s.Publisher.CheckpointDue()
	mustWait := s.saving || s.streamChecker.Suspected() || now.Before(s.notBefore)
	if mustWait || !due || !s.link().State().Up {
		return
	}
	c := s.progress(now)
	renewsClaim := age >= owner.RenewEvery // even an idle bridge shows that it owns the source
	idle := !endsCopy && !s.hasNews(&c)
	if idle && !renewsClaim {
		return
	}
	c.onlyRenews = idle && maps.Equal(c.newest, s.savedNewest)
	c.checkpoint.Tables = s.ledger.Encode()
	s.saving = true
	s.Spawn(func(ctx context.Context) {
		bounded, cancel := context.WithTimeout(ctx, checkpointTimeout)
		defer cancel()
		err := s.save(bounded, &c)
		s.Post(ctx, func(now time.Time) error { return s.checkpointWritten(c, err, now) })
	})
}

// hasNews reports whether c records progress that the saved checkpoint lacks: more rows, a change of the tables or the
// catalog, a later horizon, or a transaction that the slot has sent. An LSN that has risen only because of other WAL is no
// news. It is saved with the next renewal of the claim, which even an idle bridge writes.
func (s *Session) hasNews(c *pendingCheckpoint) bool {
	if c.rows != s.savedRows || !s.TablesSaved() {
		return true
	}
	if c.catalog.Changed(s.catalog) || s.horizonMoved() {
		return true
	}
	coversNewCommit := c.confirmable > s.saved.Confirmable && s.tracker.lastCommit > s.saved.Confirmable
	return coversNewCommit
}

// save writes a checkpoint, after checking that the streams have not lost the messages that the checkpoint covers. A
// checkpoint with onlyRenews lets no further row be confirmed, so it needs no such check, and the periodic check of
// watchStreams suffices.
//
// save may run outside the loop's goroutine, and must not use the loop's state. It adds to c what the last check has
// seen: where each stream ended, and the fingerprints by which a later start notices a replaced or purged stream.
func (s *Session) save(ctx context.Context, c *pendingCheckpoint) error {
	if !c.onlyRenews {
		if err := s.streamChecker.BeforeCheckpoint(ctx, c.newest, c.checkpoint.Streams); err != nil {
			return errorpolicy.FromNATS(history.WithPosition(err, &c.checkpoint))
		}
	}
	if c.endsAdding {
		if err := s.o.OnAdded(ctx); err != nil {
			return err
		}
	}
	c.ends = s.streamChecker.Ends()
	c.checkpoint.Fingerprints = s.streamChecker.FingerprintsUpTo(c.newest, c.checkpoint.Streams)
	return errorpolicy.FromNATS(s.saveCheckpoint(ctx, &c.checkpoint))
}

// nextCheckpoint returns a checkpoint of everything that is finished now.
func (s *Session) nextCheckpoint(now time.Time) pendingCheckpoint {
	c := s.progress(now)
	c.checkpoint.Tables = s.ledger.Encode()
	return c
}

// progress returns a checkpoint of everything that is finished now, but without the ledger (the state of the published
// tables), which takes long to encode.
//
// progress changes the loop's state. It advances the tracker and the horizon, which is the transaction id below which
// all rows are finished. It also adds to the ledger what the receiver has seen of the tables, so the caller must encode
// the ledger after this call. The caller may drop the result, because a later call covers the same progress.
func (s *Session) progress(now time.Time) pendingCheckpoint {
	s.tracker.advance()
	s.takeNotes()
	p := s.Publisher.Progress()
	point := s.saved
	point.Streams = p.Marks
	point.Covered = p.Covered
	point.WrittenAt = s.checkpointTime(now)
	point.Subjects = map[string][]string{}
	for _, st := range s.o.Streams {
		point.Subjects[st.Name] = st.StoredUnder()
	}

	if p.Position.Compare(point.Position) > 0 { // p.Position is zero before the session's first row
		point.Position = p.Position
		point.CommittedBy = time.UnixMicro(s.receiver.latestCommit.Load()).UTC()
	}
	point.Confirmable = max(point.Confirmable, s.tracker.confirmable)
	point.Overlaps = point.Overlaps && point.Confirmable < s.WALEnd()
	if !s.tracker.committedAt.IsZero() {
		point.CommittedAt = s.tracker.committedAt
	}
	if s.copied() {
		point.Phase = ""
		point.IntactAt = 0
		point.Dismisses = false
		point.Adding = nil
	}

	point.Parked = s.parker.Checkpoint()
	seen := s.o.Postgres.Drift.Verified()
	if seen != nil {
		point.Catalog = seen.JSON
	}
	if h := s.advanceHorizon(&point, seen); h.XID != 0 {
		point.Horizon = h.Encode()
	}
	passesEnds := s.passEnds(&point)

	return pendingCheckpoint{
		checkpoint:  point,
		rows:        p.FinishedRows,
		confirmable: s.tracker.confirmable,
		newest:      s.newest(),
		catalog:     seen,
		edits:       s.ledgerEdits,
		passesEnds:  passesEnds,
		endsAdding:  len(s.saved.Adding) > len(point.Adding),
	}
}

// checkpointWritten handles the result of a write. After a success, it confirms to PostgreSQL what the checkpoint
// covers. If this checkpoint ends an initial copy or a replay, the receiver may now take rows from the slot. After a
// temporary failure, the write is tried again later.
//
// A returned error ends the session. That is a fatal error of the write, a conflict with another instance's write, or
// ErrReplayed if the session was only to carry out the replay.
func (s *Session) checkpointWritten(c pendingCheckpoint, err error, now time.Time) error {
	s.saving = false
	if err != nil {
		if fatal := errorpolicy.Fatal(err); fatal != nil || errorpolicy.IsConflict(err) {
			return err
		}
		s.notBefore = now.Add(checkpointRetry)
		if !s.health().Reported(health.ProblemCheckpoint) {
			s.Log.Warn("checkpoint write failed; retrying", "error", err, "retry_in", checkpointRetry.String())
		}
		why := "the checkpoint cannot be written, so nothing is confirmed: " + errorpolicy.Describe(err)
		s.health().ReportCause(health.ProblemCheckpoint, why, errorpolicy.Cause(err))
		return nil
	}

	endsCopy := s.saved.IsCopying() && !c.checkpoint.IsCopying()
	s.saved = c.checkpoint
	s.savedRows = c.rows
	s.renewed = c.onlyRenews
	s.savedNewest = c.newest
	s.savedAt = now
	s.catalog = c.catalog
	s.savedEdits = c.edits
	if c.passesEnds {
		s.seenEnds = seenEnds{ends: c.ends, at: now}
	}
	s.horizons.saved = history.HorizonOf(&s.saved)

	s.Resources.Metrics.Checkpoint.Store(now.UnixNano())
	s.health().Clear(health.ProblemCheckpoint)
	s.Publisher.Covered(c.rows, now)
	s.confirm()

	if endsCopy {
		s.Resources.Copying.Store(false)
		s.Resources.Adding.Store(nil)
		s.Log.Info("initial copy complete; streaming")
		if s.o.ReplayOnly {
			return ErrReplayed
		}
		s.openGate()
	}
	return nil
}

// saveCheckpoint writes a checkpoint. The session holds the slot, which has replaced the start lock.
func (s *Session) saveCheckpoint(ctx context.Context, cp *publish.Checkpoint) error {
	return s.checkpoints().Save(ctx, slotlock.None, cp)
}
