// Package earlier decides whether a source or an outbox was published before, perhaps under another name. A missing checkpoint does not
// prove a first start: NATS may have lost it, and rows may then be missing. So every other trace counts too: events in the stream, records
// in NATS, and marked rows. Search reads the traces into Facts, and Judge draws the conclusion, which is a Life.
package earlier

// Facts holds the traces of a source, or of one of its outboxes. A trace that was not looked for is false.
type Facts struct {
	// Progress means that the checkpoint, or the record of polling, covers it.
	Progress bool
	// OtherName means that its rows were published under the name of another source or table.
	OtherName bool
	// Released means that an operator has given up that other name.
	Released bool
	// Events means that the stream holds an event of it.
	Events bool
	// BucketKept means that the bucket of its records is older than its last event, so NATS has not lost it since.
	BucketKept bool
	// Records means that a slot or a lesser record of it is left, such as a boundary, or an id record that names the stream.
	Records bool
	// OwnMarks means that rows have a mark that only tidegate sets.
	OwnMarks bool
	// Trimmed means that the stream has removed messages, which may have been its events.
	Trimmed bool
}

// Life says whether a source or an outbox was published before, and what is left of that.
type Life string

// The values of Life. Each comment describes the source or outbox that has the value.
const (
	// None has left no trace. Marked rows are another relay's.
	None Life = "none"
	// Unknown has left no trace, but its events may have expired.
	Unknown Life = "unknown"
	// Continues goes on from its recorded progress.
	Continues Life = "continues"
	// Renamed would store its events again, under other message ids.
	Renamed Life = "renamed"
	// Removed has published events, and an operator has deleted its progress.
	Removed Life = "removed"
	// Published has lost its progress. The stream shows how far it came at least.
	Published Life = "published"
	// Recorded has lost its progress, and no event shows how far it came.
	Recorded Life = "recorded"
	// Wiped has published rows, and NATS has lost all of them.
	Wiped Life = "wiped"
)

// Judge returns what the strongest trace shows. The cases go from the strongest to the weakest.
func Judge(f Facts) Life {
	switch {
	case f.OtherName && !f.Released:
		return Renamed
	case f.Progress:
		return Continues
	case f.Events && f.BucketKept:
		return Removed
	case f.Events:
		return Published
	case f.OwnMarks && !f.Trimmed:
		return Wiped
	case f.Records || f.OwnMarks:
		return Recorded
	case f.Trimmed:
		return Unknown
	}
	return None
}

// IsProven reports whether a trace shows that the source or outbox has run before.
func (l Life) IsProven() bool { return l != None && l != Unknown }
