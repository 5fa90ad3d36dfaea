package pipeline

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// checkRollback returns an error if the open transaction is younger than the checkpoint that covers it. This happens after data files were
// restored with their slot and timeline, if the new WAL has outgrown the lost one. Its rows would be skipped as if they were stored.
// A clock that was set back looks the same. history.Server.FindFork must find every transaction that fails here, or no recovery could
// end the refusal.
func (r *receiver) checkRollback() error {
	if r.at.Compare(r.storedUpTo) <= 0 && r.begin.CommitTime.After(r.storedBefore) {
		return r.rolledBack(r.begin.CommitTime)
	}
	r.latestCommit.Store(max(r.latestCommit.Load(), r.begin.CommitTime.UnixMicro()))
	if r.at.Commit >= r.storedUpTo.Commit && !r.reachedStored.Load() {
		r.reachedStored.Store(true)
	}
	return nil
}

// checkpointTime returns the WrittenAt of the next checkpoint. Without CommittedBy, that time is the only evidence of a rollback. So it
// stands still until checkRollback has seen all that the session's first checkpoint covers. It still differs from the last one, which shows
// a new write.
func (s *Session) checkpointTime(now time.Time) time.Time {
	covered := s.receiver.storedUpTo
	passed := covered.IsZero() || s.receiver.reachedStored.Load() || max(s.confirmed, s.tracker.confirmable) > covered.Commit
	if passed || s.oldUpTo != 0 {
		return now
	}
	return s.saved.WrittenAt.Add(time.Microsecond)
}

// endAfterRollback records a gap, and returns the error that ends the process. It never returns nil.
func (s *Session) endAfterRollback(ctx context.Context, since time.Time) error {
	if err := s.recordSkipped(ctx, since); err != nil {
		return err
	}
	return &exitcode.Error{
		Code: exitcode.Drift,
		Err: &history.DivergedError{
			Source: s.sourceName(), W: s.receiver.storedUpTo,
			Why: "PostgreSQL was probably restored: new transactions have positions that were published before",
		},
		Hint: incident.HistoryDiverged.Advice() + ". Was the database's disk restored? A clock that was set back looks the same, and needs the same step",
	}
}

// recordSkipped opens a gap for the rows that were committed from a time until now. The transaction ids of the checkpoint belong to the
// lost history, so the gap has no floor.
func (s *Session) recordSkipped(ctx context.Context, since time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	sql, err := s.source().ConnectSQL(ctx, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	gap := &missing.Gap{Why: missing.Restored, Since: since}
	if err := gap.End(ctx, sql); err != nil {
		return err
	}
	if err := records.Of(s.source(), s.nats()).Under(slotlock.None).RecordGap(ctx, gap); err != nil {
		return err
	}
	rows := unsent.Recorder{Source: s.source(), NATS: s.nats(), SQL: sql}
	return rows.Doubt(ctx, slotlock.None, s.source().Kept())
}
