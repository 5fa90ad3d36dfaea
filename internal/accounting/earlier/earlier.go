// Package earlier decides whether a source or an outbox was published before, perhaps under another name. A missing checkpoint does not
// prove a first start: NATS may have lost it, and rows may then be missing. So every other trace counts too: events in the stream, records
// in NATS, and marked rows. Search reads these Traces, and Classify draws the conclusion, which is a PriorUse.
package earlier

// Traces holds what is left of a source, or of one of its outboxes. A trace that was not looked for is false.
type Traces struct {
	// Progress means that the checkpoint, or the record of polling, covers it.
	Progress bool
	// OtherName means that its rows were published under the name of another source or table.
	OtherName bool
	// Released means that an operator has removed the source or the record with that other name, and so allows new message ids.
	Released bool
	// Events means that the stream holds an event of it.
	Events bool
	// BucketKept means that the bucket with its records was created before its last event was stored. So if its progress is gone, NATS has not
	// lost the bucket: someone has deleted the record.
	BucketKept bool
	// Records means that something other than its progress is left: a slot, a boundary, or an id record that names the stream.
	Records bool
	// OwnMarks means that rows have a mark that only tidegate sets.
	OwnMarks bool
	// Trimmed means that the stream has removed messages, which may have been its events.
	Trimmed bool
}

// PriorUse says whether a source or an outbox was published before, and what is left of that.
type PriorUse string

// The values of PriorUse. Each comment describes the source or outbox that has the value.
const (
	// None has left no trace. Marked rows are another relay's.
	None PriorUse = "none"
	// Unknown has left no trace, but its events may have expired.
	Unknown PriorUse = "unknown"
	// Continues goes on from its recorded progress.
	Continues PriorUse = "continues"
	// Renamed would store its events again, under other message ids.
	Renamed PriorUse = "renamed"
	// Removed has published events, and an operator has deleted its progress.
	Removed PriorUse = "removed"
	// Published has lost its progress. The stream shows how far it came at least.
	Published PriorUse = "published"
	// Recorded has lost its progress, and no event shows how far it came.
	Recorded PriorUse = "recorded"
	// Wiped has published rows, and NATS has lost all of them.
	Wiped PriorUse = "wiped"
)

// Classify returns what the strongest trace shows. The cases go from the strongest to the weakest.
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
