// Package pinned holds the words that are a format. A release has stored them, or serves them to another process, and a program of another
// release looks for them. They must not be reworded. All other messages may be, because no code reads them.
package pinned

// The reason of a parked row is stored in NATS. Commands shorten it.
const (
	// CheckMessage begins the reason of a message that exceeds a limit.
	CheckMessage = "check message: "
	// WholeMessage follows it if the limit is for the whole message.
	WholeMessage = "headers and body"
	// HasSize stands between what is too large and its size.
	HasSize = " has "
)

// OfRow returns how the reason of a row begins that does not fit its mapping. event.PoisonError writes it, and cannot import this package.
func OfRow(id, table string) string { return "publish row " + id + " of " + table + ": " }

// InboxReader and the name of an inbox are the description of its temporary consumer in JetStream.
const InboxReader = "tidegate inbox "

// TableAddedWhen begins the problem of a published table that needs no fix. It is stored in the checkpoint.
const TableAddedWhen = "it is added when "

// Walsender begins the holder that a standby serves at /status and /readyz, if that is a walsender of PostgreSQL. Its pid follows.
// slotlock.HeldError writes it too, and cannot import this package.
const Walsender = "pid "

// The text of a problem is served at /status and /readyz. status, doctor, the console and the monitor shorten it.
const (
	// OpenSQL and OpenReplication begin the error of a connection to PostgreSQL.
	OpenSQL         = "open SQL connection: "
	OpenReplication = "open replication connection: "
	// RefusedByPostgres follows them if the server has answered. It is the beginning of a slot.RefusedError.
	RefusedByPostgres = "check PostgreSQL: "

	// UseJetStream, an address and WithoutJetStream are the error of a server that has no JetStream.
	UseJetStream     = "use JetStream at "
	WithoutJetStream = "the server runs without it"
)
