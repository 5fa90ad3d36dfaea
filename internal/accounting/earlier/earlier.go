// Package earlier decides whether a source or an outbox has had an earlier life. A missing checkpoint does not prove a first start, so
// every other trace counts too. Search reads the traces, and Judge decides.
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

// Life is what the traces show.
type Life string

// The lives.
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

// Judge returns the life that the strongest trace shows.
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

// IsProven reports whether a trace shows an earlier life.
func (l Life) IsProven() bool { return l != None && l != Unknown }
