package pipeline

const (
	rollbackWhy  = "PostgreSQL was probably restored: new transactions have positions that were published before, and their rows are skipped"
	rollbackHint = "run tidegate recover, and tidegate snapshot for each published table; then restart the bridge"
)

// checkRollback notices that the open transaction is younger than the checkpoint that covers it. This happens after data files were
// restored with their slot and timeline, if the new WAL has outgrown the lost one. A clock that was set back looks the same, so the
// bridge only reports it.
func (s *receiver) checkRollback() {
	if s.at.Compare(s.storedUpTo) <= 0 && s.begin.CommitTime.After(s.storedBefore) && !s.rolledBack.Swap(true) {
		s.log.Error(rollbackWhy, "from", s.at.String(), "up_to", s.storedUpTo.String(), "hint", rollbackHint)
	}
}
