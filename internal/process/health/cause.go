package health

// Values of Problem.Cause. They are served, so they never change. errorpolicy.Cause and publish.Classify name the others.
const (
	// CauseCommitWaits means that a commit is not visible yet, usually because it waits for a synchronous standby.
	CauseCommitWaits = "commit_waits"
	// CausePostgresLock means that a statement waits for a lock.
	CausePostgresLock = "postgres_lock"
)
