package pipeline

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/streamcheck"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
)

// checkpointing is the loop's state for saving checkpoints. Progress is saved in NATS before it is confirmed to PostgreSQL.
type checkpointing struct {
	saved     publish.Checkpoint // the last checkpoint that was written to NATS
	savedRows uint64             // the publisher's Progress.FinishedRows that it covers
	catalog   *drift.Catalog     // the verified catalog that it contains; nil before the session's first checkpoint
	savedAt   time.Time
	horizons  horizons
	saving    bool
	notBefore time.Time // when to try again after a failed write

	ledger                  changes.Ledger
	ledgerEdits, savedEdits uint64 // how often it was changed, and how many of those changes are saved
	saves                   []awaitedSave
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
	newest      streamcheck.Marks // the newest message of each stream; checked before the checkpoint is written
	catalog     *drift.Catalog
	edits       uint64
}

// startCheckpoint saves a checkpoint if one is due, in the background, so that publishing continues.
func (s *Session) startCheckpoint(now time.Time) {
	age := now.Sub(s.savedAt)
	opens := s.saved.Phase != "" && s.copied() // the initial copy is complete; rows from the slot wait for this checkpoint
	due := age >= checkpointEvery || opens || !s.TablesSaved() || s.Publisher.CheckpointDue()
	if s.saving || s.streamChecker.Suspected() || now.Before(s.notBefore) || !due || !s.Resources.Link.State().Up {
		return
	}
	c := s.progress(now)
	moved := c.rows != s.savedRows || opens || !s.TablesSaved() || c.catalog.Changed(s.catalog) || s.horizonMoved()
	committed := c.confirmable > s.saved.Confirmable && s.tracker.lastCommit > s.saved.Confirmable
	if !moved && !committed && age < owner.RenewEvery { // even an idle bridge shows that it owns the source
		return
	}
	c.checkpoint.Tables, s.saving = s.ledger.Encode(), true
	s.Spawn(func(ctx context.Context) {
		bounded, cancel := context.WithTimeout(ctx, checkpointTimeout)
		defer cancel()
		err := s.save(bounded, &c)
		s.Post(ctx, func(now time.Time) error { return s.checkpointWritten(c, err, now) })
	})
}

// save writes a checkpoint, after checking that the streams still hold the messages that it covers.
func (s *Session) save(ctx context.Context, c *pendingCheckpoint) error {
	if err := s.streamChecker.QuickCheck(ctx, c.newest); err != nil {
		return errorpolicy.FromNATS(streamcheck.WithPosition(err, &c.checkpoint))
	}
	c.checkpoint.Fingerprints = s.streamChecker.Fingerprints()
	return errorpolicy.FromNATS(s.Resources.Checkpoints.Save(ctx, &c.checkpoint))
}

// nextCheckpoint returns a checkpoint of everything that is finished now.
func (s *Session) nextCheckpoint(now time.Time) pendingCheckpoint {
	c := s.progress(now)
	c.checkpoint.Tables = s.ledger.Encode()
	return c
}

// progress is nextCheckpoint without the tables, which take long to encode.
func (s *Session) progress(now time.Time) pendingCheckpoint {
	s.tracker.advance()
	s.takeNotes()
	p := s.Publisher.Progress()
	point := s.saved
	point.Streams, point.Subjects, point.WrittenAt = p.Marks, map[string][]string{}, now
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
	return pendingCheckpoint{point, p.FinishedRows, s.tracker.confirmable, s.newest(), seen, s.ledgerEdits}
}

// checkpointWritten confirms to PostgreSQL what the saved checkpoint covers. If the write has failed, it is tried again later.
func (s *Session) checkpointWritten(c pendingCheckpoint, err error, now time.Time) error {
	s.saving = false
	if err != nil {
		if fatal := errorpolicy.Fatal(err); fatal != nil || errorpolicy.IsConflict(err) {
			return err
		}
		s.notBefore = now.Add(checkpointRetry)
		if !s.Resources.Health.Reported(health.ProblemCheckpoint) {
			s.Log.Warn("checkpoint write failed; retrying", "error", err, "retry_in", checkpointRetry.String())
		}
		s.Resources.Health.Report(health.ProblemCheckpoint, "the checkpoint cannot be written, so nothing is confirmed: "+errorpolicy.Describe(err))
		return nil
	}
	opens := s.saved.Phase != "" && c.checkpoint.Phase == ""
	s.saved, s.savedRows, s.savedAt, s.catalog, s.savedEdits = c.checkpoint, c.rows, now, c.catalog, c.edits
	s.horizons.saved = history.HorizonOf(&s.saved)
	s.Resources.Metrics.Checkpoint.Store(now.UnixNano())
	s.Resources.Health.Clear(health.ProblemCheckpoint)
	s.Publisher.Covered(c.rows, now)
	s.confirm()
	if opens {
		s.Resources.Copying.Store(false)
		s.Log.Info("initial copy complete; streaming")
		if s.o.ReplayOnly {
			return ErrReplayed
		}
		s.openGate()
	}
	return nil
}
