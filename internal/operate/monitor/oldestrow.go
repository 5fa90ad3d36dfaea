package monitor

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// oldestRow follows the oldest unpublished row of polled tables. Its own time may be backdated, so only the checks show that it waits.
type oldestRow struct {
	// created is that time, and seenSince when the row became the oldest.
	created, seenSince time.Time
	rows               slotmonitor.Number
}

// asWatched returns a backlog whose age is at most the time for which it has been seen to stand still. b may be nil.
// It does not change b, but records it in o: the time starts again when another row is the oldest, or the count falls.
func (o *oldestRow) asWatched(b *slotmonitor.Backlog) *slotmonitor.Backlog {
	if b == nil || !b.Age.Known() {
		return b
	}

	const countMayTake = 10 * time.Second
	now := time.Now()
	created := now.Add(-b.Age.Duration())
	if created.Sub(o.created).Abs() > countMayTake || b.Rows < o.rows {
		o.created, o.seenSince = created, now
	}
	o.rows = b.Rows

	watched := *b
	watched.Age = min(b.LongestWait(), slotmonitor.Number(now.Sub(o.seenSince).Seconds()))
	return &watched
}

// withoutBackdating returns a backlog whose age is at most the time for which its rows have waited. b may be nil.
func withoutBackdating(b *slotmonitor.Backlog) *slotmonitor.Backlog {
	if b == nil {
		return nil
	}
	waited := *b
	waited.Age = b.LongestWait()
	return &waited
}
