package pipeline

import (
	"context"
	"time"

	"github.com/nats-io/nuid"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

const (
	rollbackWhy  = "PostgreSQL was probably restored: new transactions have positions that were published before, and their rows are skipped"
	rollbackHint = "run tidegate recover, and restart the bridge; it then takes a new snapshot of each published table"
)

// checkRollback notices that the open transaction is younger than the checkpoint that covers it. This happens after data files were
// restored with their slot and timeline, if the new WAL has outgrown the lost one. A clock that was set back looks the same, so the
// bridge goes on. It waits for the record of a gap first, because the slot will not send the skipped rows again. It does so once in a
// session, and its only error is a failure to record the gap.
func (r *receiver) checkRollback() error {
	if r.at.Compare(r.storedUpTo) > 0 || !r.begin.CommitTime.After(r.storedBefore) {
		return nil
	}
	noticedBefore := r.rolledBack.Swap(true)
	if noticedBefore {
		return nil
	}
	r.log.Error(rollbackWhy, "from", r.at.String(), "up_to", r.storedUpTo.String(), "hint", rollbackHint)
	return r.recordSkipped(r.begin.CommitTime)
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
	if err := records.Of(s.source(), s.nats()).RecordGap(ctx, gap); err != nil {
		return err
	}
	rows := unsent.Recorder{Source: s.source(), NATS: s.nats(), SQL: sql}
	if err := rows.Doubt(ctx, s.source().Kept()); err != nil {
		return err
	}
	return s.Resources.ShowGap(ctx)
}

// reportRollback reports a rollback, and has each table copied once, because its changes were skipped too.
func (s *Session) reportRollback() {
	if !s.receiver.rolledBack.Load() {
		return
	}
	s.health().Degrade(health.ProblemRollback, rollbackWhy+"; "+rollbackHint)
	if s.copiedAgain == nil {
		s.copiedAgain = map[string]bool{}
	}
	for _, name := range s.source().TableNames() {
		if s.copiedAgain[name] {
			continue
		}
		s.copiedAgain[name] = true
		s.RequestCopy(name, changes.Run{ID: nuid.Next(), Why: "PostgreSQL has gone back to an earlier state"}, func(refused string) {
			s.copiedAgain[name] = refused == "" // otherwise the next report tries again
		})
	}
}
