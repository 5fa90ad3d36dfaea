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
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
)

// checkpointing is the loop's state for saving checkpoints. Progress is saved in NATS before it is confirmed to PostgreSQL.
type checkpointing struct {
	// saved is the last checkpoint that was written to NATS. Its Phase is "" unless an initial copy or a replay is under way.
	saved publish.Checkpoint
	// savedRows is the publisher's Progress.FinishedRows that saved covers.
	savedRows uint64
	// renewed is pendingCheckpoint.onlyRenews of saved.
	renewed bool
	// savedNewest is pendingCheckpoint.newest of saved. It is nil before the session's first checkpoint.
	savedNewest streamcheck.Newest
	// catalog is the verified catalog in saved. It is nil before the session's first checkpoint.
	catalog  *drift.Catalog
	savedAt  time.Time
	horizons horizons
	seenEnds seenEnds
	// saving is true while a checkpoint is being written.
	saving bool
	// notBefore is when to try again after a failed write.
	notBefore time.Time

	// ledger is the state of the published tables, which each checkpoint contains.
	ledger changes.Ledger
	// ledgerEdits counts the changes of the ledger, and savedEdits those of them that are saved.
	ledgerEdits, savedEdits uint64
	// saves holds the calls of AfterSave that wait for a checkpoint.
	saves []awaitedSave
}

const (
	// checkpointEvery is the least time between checkpoints, unless the publisher has to wait for one.
	checkpointEvery = time.Second
	// checkpointRetry is the delay after a failed write.
	checkpointRetry = 250 * time.Millisecond
	// checkpointTimeout bounds one write.
	checkpointTimeout = 5 * time.Second
)

// pendingCheckpoint is a consistent state of tracker and publisher that is being saved as a checkpoint.
type pendingCheckpoint struct {
	checkpoint  publish.Checkpoint
	rows        uint64
	confirmable decoder.LSN
	// newest holds the messages that the streams must still have when the checkpoint is written.
	newest  streamcheck.Newest
	catalog *drift.Catalog
	edits   uint64
	// passesEnds is set if the checkpoint has used the seen ends, so that ends replaces them.
	passesEnds bool
	ends       map[string]streamcheck.End

	// onlyRenews is set if the checkpoint covers no message or transaction beyond the saved one.
	onlyRenews bool
}

// startCheckpoint saves a checkpoint if one is due, in the background, so that publishing continues. One write runs at a time, and none
// begins while a loss is suspected or NATS is disconnected. A due checkpoint without news is skipped, unless the claim on the source has to
// be renewed.
func (s *Session) startCheckpoint(now time.Time) {
	age := now.Sub(s.savedAt)
	endsCopy := s.saved.Phase != "" && s.copied() // rows from the slot wait for this checkpoint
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

// hasNews reports whether a checkpoint says more than the saved one. WAL without a transaction is no news.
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

// save writes a checkpoint, after checking that the streams still hold the messages that it covers. A renewal confirms
// no further row, so it leaves that check to watchStreams. It may run outside the loop, and must not use the loop's state. It completes c
// with the ends and fingerprints of the last check.
func (s *Session) save(ctx context.Context, c *pendingCheckpoint) error {
	if !c.onlyRenews {
		if err := s.streamChecker.BeforeCheckpoint(ctx, c.newest, c.checkpoint.Streams); err != nil {
			return errorpolicy.FromNATS(history.WithPosition(err, &c.checkpoint))
		}
	}
	c.ends = s.streamChecker.Ends()
	c.checkpoint.Fingerprints = s.streamChecker.FingerprintsUpTo(c.newest, c.checkpoint.Streams)
	return errorpolicy.FromNATS(s.checkpoints().Save(ctx, &c.checkpoint))
}

// nextCheckpoint returns a checkpoint of everything that is finished now.
func (s *Session) nextCheckpoint(now time.Time) pendingCheckpoint {
	c := s.progress(now)
	c.checkpoint.Tables = s.ledger.Encode()
	return c
}

// progress is nextCheckpoint without the tables, which take long to encode.
//
// It changes the loop's state: it advances the tracker and the horizons, and moves the receiver's notes into the ledger. So the ledger must
// be encoded afterwards. The result may be dropped: a later call covers the same progress.
func (s *Session) progress(now time.Time) pendingCheckpoint {
	s.tracker.advance()
	s.takeNotes()
	p := s.Publisher.Progress()
	point := s.saved
	point.Streams = p.Marks
	point.WrittenAt = now
	point.Subjects = map[string][]string{}
	for _, st := range s.o.Streams {
		point.Subjects[st.Name] = st.StoredUnder()
	}

	if p.Position.Compare(point.Position) > 0 { // zero before the first row of the session
		point.Position = p.Position
	}
	if s.tracker.confirmable > point.Confirmable {
		point.Confirmable = s.tracker.confirmable
	}
	point.Overlaps = point.Overlaps && point.Confirmable < s.WALEnd()
	if !s.tracker.committedAt.IsZero() {
		point.CommittedAt = s.tracker.committedAt
	}
	if s.copied() {
		point.Phase = ""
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
	}
}

// checkpointWritten confirms to PostgreSQL what the saved checkpoint covers. If the write has failed, it is tried again later.
//
// An error ends the session. It is a fatal error of the write, a conflict with another instance, or ErrReplayed. The checkpoint that ends
// an initial copy or a replay otherwise lets the receiver take rows.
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

	endsCopy := s.saved.Phase != "" && c.checkpoint.Phase == ""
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
		s.Log.Info("initial copy complete; streaming")
		if s.o.ReplayOnly {
			return ErrReplayed
		}
		s.openGate()
	}
	return nil
}
