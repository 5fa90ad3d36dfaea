package pipeline

import (
	"github.com/nats-io/nuid"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

const (
	rollbackWhy  = "PostgreSQL was probably restored: new transactions have positions that were published before, and their rows are skipped"
	rollbackHint = "run tidegate recover; published tables are copied again. Then restart the bridge"
)

// checkRollback notices that the open transaction is younger than the checkpoint that covers it. This happens after data files were
// restored with their slot and timeline, if the new WAL has outgrown the lost one. A clock that was set back looks the same, so the
// bridge only reports it.
func (s *receiver) checkRollback() {
	if s.at.Compare(s.storedUpTo) <= 0 && s.begin.CommitTime.After(s.storedBefore) && !s.rolledBack.Swap(true) {
		s.log.Error(rollbackWhy, "from", s.at.String(), "up_to", s.storedUpTo.String(), "hint", rollbackHint)
	}
}

// reportRollback reports a rollback, and has each table copied once, because its changes were skipped too.
func (s *Session) reportRollback() {
	if !s.receiver.rolledBack.Load() {
		return
	}
	s.Resources.Health.Degrade(health.ProblemRollback, rollbackWhy+"; "+rollbackHint)
	if s.copiedAgain == nil {
		s.copiedAgain = map[string]bool{}
	}
	for _, name := range s.Resources.Source.TableNames() {
		if s.copiedAgain[name] {
			continue
		}
		s.copiedAgain[name] = true
		s.RequestCopy(name, changes.Run{ID: nuid.Next(), Why: "PostgreSQL has gone back to an earlier state"}, func(refused string) {
			s.copiedAgain[name] = refused == "" // otherwise the next report tries again
		})
	}
}
