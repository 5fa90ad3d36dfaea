package receiver

// The tables of an inbox have no columns for two states, so these are stored as times that a clock never shows.
const (
	// OfferSQL is the beat of an instance that runs, but cannot reach its application. Any other instance may take over at once.
	OfferSQL = `now() + interval '24 hours'`
	// SendingSQL is the retry_at of a parked event whose request is under way. The event is due if its instance has died.
	SendingSQL = `timestamptz 'epoch'`
)

// These are conditions on a row of tidegate_inbox.reader.
const (
	// OfferedSQL holds while the active instance runs, and cannot reach its application.
	OfferedSQL = `(beat BETWEEN ` + OfferSQL + ` - interval '5 s' AND ` + OfferSQL + ` + interval '1 min')`
	// RunningSQL holds while an instance is active.
	RunningSQL = `(beat > now() - interval '5 s' AND beat < now() + interval '1 hour' OR ` + OfferedSQL + `)`
)

const (
	// AddWaitingSQL adds the optional column for a Wait.
	AddWaitingSQL = `ALTER TABLE tidegate_inbox.reader ADD COLUMN IF NOT EXISTS waits_for jsonb`
	// HasWaitingSQL holds if that column exists.
	HasWaitingSQL = `EXISTS (SELECT FROM pg_attribute WHERE attrelid = to_regclass('tidegate_inbox.reader') AND attname = 'waits_for')`
)

// DeliverSession is the application_name of tidegate deliver, unless its URL sets another.
const DeliverSession = "tidegate_deliver"
