// Package earlier decides whether a source or an outbox was published before, perhaps under another name. A missing checkpoint does not
// prove a first start: NATS may have lost it, and rows may then be missing. So every other trace counts too: events in the stream, records
// in NATS, and marked rows. Search reads these Traces, and Classify draws the conclusion, which is a PriorUse.
package earlier

// Traces holds the signs that a source, or one of its outboxes, was published before. In the comments of the fields, "it" is that
// source or outbox. A sign that was not looked for is false.
type Traces struct {
	// Progress means that NATS still has the record of how far it was published: the checkpoint with a slot, or the record of polling.
	Progress bool
	// OtherName means that its rows were published under the name of another source or table.
	OtherName bool
	// Released means that an operator has agreed to publish under new message ids, so that OtherName does not stop a start. That is done by
	// removing the source with the other name, or by deleting its record.
	Released bool
	// Events means that the stream holds an event of it.
	Events bool
	// BucketKept means that the present bucket of records was created before the last event was stored. So NATS has not lost the bucket
	// since then. If the record of progress is gone all the same, someone has deleted it on purpose.
	BucketKept bool
	// Records means that something other than its progress shows an earlier start: a slot, a boundary, or an id record that names the
	// stream.
	Records bool
	// OwnMarks means that its table has rows that are marked as published, in a column that only tidegate sets.
	OwnMarks bool
	// Trimmed means that the stream has removed old messages. They may have been its events, so finding none proves nothing.
	Trimmed bool
}

// PriorUse says whether a source or an outbox was published before, and what is left of that.
type PriorUse string

// The values of PriorUse.
const (
	// None means that nothing shows an earlier start. So if its table has marked rows, another relay has marked them.
	None PriorUse = "none"
	// Unknown means that nothing shows an earlier start, but the stream has removed messages, which may have been its events.
	Unknown PriorUse = "unknown"
	// Continues means that its progress is recorded, so a start goes on from there.
	Continues PriorUse = "continues"
	// Renamed means that it was published under another name. A start would store its events again, under other message ids.
	Renamed PriorUse = "renamed"
	// Removed means that the stream has its events, and that an operator has deleted the record of its progress.
	Removed PriorUse = "removed"
	// Published means that the stream has its events, but NATS has lost the record of its progress. It had come at least as far as its
	// last event.
	Published PriorUse = "published"
	// Recorded means that other records or marks show an earlier start. Its progress is lost, and the stream has no event to show how far
	// it came.
	Recorded PriorUse = "recorded"
	// Wiped means that tidegate has marked rows as published, but the stream has no event, and has removed none. So NATS has lost them
	// all.
	Wiped PriorUse = "wiped"
)

// Classify decides from the traces whether a source or an outbox was published before. If several apply, the first case below wins,
// because it is the strongest evidence.
func Classify(t Traces) PriorUse {
	switch {
	case t.OtherName && !t.Released:
		return Renamed
	case t.Progress:
		return Continues
	case t.Events && t.BucketKept:
		return Removed
	case t.Events:
		return Published
	case t.OwnMarks && !t.Trimmed:
		return Wiped
	case t.Records || t.OwnMarks:
		return Recorded
	case t.Trimmed:
		return Unknown
	}
	return None
}

// IsProven reports whether a trace shows that the source or outbox has run before.
func (u PriorUse) IsProven() bool { return u != None && u != Unknown }
