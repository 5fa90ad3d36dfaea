package missing

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// beginning is where a table begins in its stream.
type beginning struct {
	// since is the SQL condition for the rows from there on, whose messages the stream cannot have removed.
	since string
	// start is nil unless the rows of the table's first messages have shown the beginning.
	start *start
}

// beginning places the stream's beginning among the rows: by the rows of the table's first messages if they exist, and otherwise by the time.
// since is "false" if nothing shows the beginning, or if the selection does not need it. Rows can then still be expected by neverRemovedRows, or
// by a gap.
func (f *facts) beginning(atRisk rowsAtRisk) beginning {
	neverStored := len(f.stream.firstMessages) == 0 && !f.stream.isTrimmed()
	if neverStored || !f.needsFirstRows() {
		return beginning{since: "false"}
	}

	streamBegan := retry.Later(f.stream.FirstAt, f.As.Moved)
	if len(f.stream.firstRows) > 0 {
		completeSince := retry.Later(streamBegan, f.request.dismissed)
		if f.request.fromFirstMessage || f.keepsOnlyNewest() { // messages of others may be older than rows that were skipped or superseded
			completeSince = time.Time{}
		}
		start := f.startAt(completeSince, atRisk)
		return beginning{since: start.newer(), start: start}
	}

	if f.stream.Messages == 0 { // nothing shows where the stream begins
		return beginning{since: "false"}
	}
	return beginning{since: f.dated(">", f.datedAfter(streamBegan, f.ahead))}
}

// needsFirstRows reports whether the selection depends on where the table begins in its stream.
func (f *facts) needsFirstRows() bool {
	switch {
	case f.request.onlyGap || f.request.window.Bounded():
		return false
	case f.request.window.Recovery:
		return !f.RemovesConsumed() // otherwise any later message may be gone too
	}
	return f.neverRemovedRows() != "true"
}

// neverRemovedRows returns the condition for the rows that the stream should have because it has never removed a message. These are all rows,
// except those that were left out on purpose, or published to another stream. It returns exactly "true" for all rows, which needsFirstRows relies
// on.
func (f *facts) neverRemovedRows() string {
	if f.stream.isTrimmed() || f.RemovesConsumed() {
		return "false"
	}
	// A table without a message has no first one to begin at. Only a recovery can do without its rows, because it publishes doubtful ones too.
	hasMessages := len(f.stream.firstMessages) > 0
	if f.request.fromFirstMessage && (hasMessages || f.request.window.Recovery) {
		return "false"
	}

	since := retry.Later(f.request.dismissed, f.As.Moved)
	if since.IsZero() {
		return "true"
	}
	// A created_at that was added later may have given old rows a new time.
	return f.dated(">=", retry.Later(since, f.As.Redated.Add(time.Microsecond)))
}

// skippedRows returns the condition for the rows that the first start has left out, because of slot.snapshot: skip.
func (f *facts) skippedRows(atRisk rowsAtRisk) string {
	if !f.Boundary.BeforeStart.IsZero() {
		return f.Boundary.SkippedRows(f.sql)
	}
	// Releases up to 0.8.0 have recorded only the time. A backdated row looks like a skipped one then, so those of an incident stay expected.
	return all(f.dated("<", f.Boundary.Skipped.At), not(atRisk.possible))
}

// acceptedRows returns the condition for the rows whose messages may have been in a loss that an operator has accepted. There are none if
// nothing was published between that and the gap, so that accept and replay together can fill a deleted stream again.
func (f *facts) acceptedRows(atRisk rowsAtRisk) string {
	if gap := f.request.gap; gap != nil && !f.Accepted.Before(gap.Since) {
		return "false"
	}
	return all(f.dated("<", f.Accepted), f.dated("<", f.stream.FirstAt), not(atRisk.possible))
}
