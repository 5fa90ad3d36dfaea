package health

// Cause returns the name that ReportCause has given to the problem's cause, or "". Other processes do not receive it.
func (p Problem) Cause() string { return p.cause }

// Causes that readers of a problem decide by. errorpolicy.Cause and publish.Classify name the others.
const (
	// CauseCommitWaits means that a commit is not visible yet, usually because it waits for a synchronous standby.
	CauseCommitWaits = "commit_waits"
	// CausePostgresLock means that a statement waits for a lock.
	CausePostgresLock = "postgres_lock"
)
