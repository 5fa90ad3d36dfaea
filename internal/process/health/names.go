package health

// The names of problems, which keep a bridge from publishing or confirming. They are values in /readyz and labels of a metric.
const (
	ProblemSession    = "session"
	ProblemSlot       = "slot"
	ProblemOwner      = "owner"
	ProblemNATS       = "nats"
	ProblemPublish    = "publish"
	ProblemLookup     = "lookup"
	ProblemCheckpoint = "checkpoint"
	ProblemDrift      = "drift"
	ProblemParking    = "parking"
	ProblemConsumers  = "consumers"
	ProblemSetup      = "setup"
	ProblemPermission = "permission" // NATS refuses a subject that the bridge needs
	ProblemPostgres   = "postgres"   // a start waits for a lock, or the server cannot tell whether it is working on a statement
)

// The names of restrictions, which need attention although the bridge publishes. docs/alerts.md explains each. ProblemMapping, ProblemLock,
// ProblemOutbox, ProblemDropped, ProblemFeatures, ProblemForeign, ProblemMark, ProblemExtra, ProblemStale, ProblemGeometry and ProblemCopy may be followed by a space and the table or copy that they concern, and ProblemRecord is
// followed by its key.
const (
	ProblemGap        = "gap"
	ProblemUnsent     = "unsent"
	ProblemParked     = "parked"
	ProblemContested  = "contested"
	ProblemMapping    = "mapping"
	ProblemKey        = "key" // a table does not fit a key of its outbox that a slot does not need
	ProblemLock       = "lock"
	ProblemOutbox     = "outbox"   // a polled outbox is stopped by an error, while the others are published
	ProblemDropped    = "dropped"  // an outbox that a slot has published was dropped
	ProblemFeatures   = "features" // the table of an outbox's features was dropped or, with a slot, renamed or replaced
	ProblemForeign    = "foreign"
	ProblemMark       = "mark"    // the mark of a polled outbox is a new column, without the marks or the privilege of the former one
	ProblemExtra      = "extra"   // a failover or a restore has undone rows of a polled outbox whose events are published
	ProblemStale      = "stale"   // a row was updated by the transaction that inserted it, too late for its event
	ProblemUntried    = "untried" // the permissions deny a subject that NATS may map like its neighbours, and that has had no event yet
	ProblemRecord     = "record"
	ProblemGeometry   = "geometry"
	ProblemCapture    = "capture"
	ProblemTables     = "tables"
	ProblemTableCheck = "table check"
	ProblemCopy       = "copy"
	ProblemActive     = "active" // a standby sees no progress of the active bridge
	ProblemShared     = "shared" // a standby has a fault that the active bridge has too
)

// LockOn returns the name of ProblemLock for one table.
func LockOn(table string) string { return ProblemLock + " on " + table }
