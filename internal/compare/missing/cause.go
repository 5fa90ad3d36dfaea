package missing

import "cmp"

// Cause is why a gap was opened. Its values are a stored format: releases have written these sentences to NATS, and compare them. So they are
// never reworded. String returns the words for people.
type Cause string

// The causes.
const (
	SlotLost    Cause = "the slot was lost or dropped"
	SlotAhead   Cause = "the slot was ahead of the checkpoint"
	HistoryLost Cause = "the slot and the checkpoint were lost"
	Altered     Cause = "the publication or a table was altered"
	Replaced    Cause = "the database was replaced"
	Restored    Cause = "PostgreSQL was probably restored"
	NATSLost    Cause = "NATS has lost messages or records"
	// MarksWithoutMessages is why a polling source takes an empty NATS for one that has lost its data.
	MarksWithoutMessages Cause = "rows are marked as published, but NATS has no record or message of this source"
	// EventsWithoutRecords is why a polling source doubts a stream that has outlived the bucket of parked rows.
	EventsWithoutRecords Cause = "NATS has events of this source, but has lost the record of how many"
	// LastMarksWithoutMessages is why a polling source doubts a NATS that agrees with its own records. An operator or another relay may
	// also have set those marks, so no row of this gap is certain to be lost.
	LastMarksWithoutMessages Cause = "the last rows that are marked as published have no message: NATS was restored, or someone else has marked them"
	// NotCompared is the cause with which a replay records its gap if it has compared nothing else. A comparison of all rows closes it.
	NotCompared Cause = "the slot was replaced, and older rows are not compared yet"
	// RecordDamaged is the cause of the gap with which an operator replaces a damaged record.
	RecordDamaged Cause = "the record of the gap was damaged"
)

// reworded holds the words for each cause that is not printed as it is stored.
var reworded = map[Cause]string{
	RecordDamaged: "a damaged record may have described a gap",
}

// String returns a clause that can follow "because". No decision depends on it.
func (c Cause) String() string { return cmp.Or(reworded[c], string(c)) }

// IsFromMarks reports whether the marks of a polling source have shown the gap, after NATS had lost its records.
func (c Cause) IsFromMarks() bool { return c == MarksWithoutMessages || c == EventsWithoutRecords }
