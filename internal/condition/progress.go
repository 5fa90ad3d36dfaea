package condition

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

const (
	standstillAfter = 8 * time.Minute // follows TidegateStandstill
	// unseenStandstillAfter replaces it if no active bridge answers. Waiting rows are then the only sign of its problems.
	unseenStandstillAfter = 4 * time.Minute
)

// progress follows whether waiting rows are being published.
type progress struct {
	oldest oldestRow
	// seenAt is the last time at which rows have moved, may have moved, or have not waited.
	seenAt time.Time
	// watching means that the same rows have waited since then. A polled backlog that is too large to count can fall unseen.
	watching bool
}

// observe updates seenAt and watching, once for each check. An unknown backlog counts as progress. It calls asWatched only to update p.oldest.
func (p *progress) observe(f *Facts) {
	backlog := f.Backlog
	if f.Slot != nil {
		backlog = f.Slot.Backlog
	}
	p.oldest.asWatched(backlog, f.Now)

	waits := backlog != nil && backlog.Age > 0
	if p.oldest.seenSince.After(p.seenAt) || !waits {
		p.watching = false
	}
	if !p.watching || f.stores() {
		p.seenAt = f.Now
	}
	if waits && (!backlog.More || f.Slot != nil) {
		p.watching = true
	}
}

// standsStill reports whether rows have stood still for too long. With polling, parked rows stay in the backlog. So it is false while an active
// bridge reports any.
func (p *progress) standsStill(f *Facts) bool {
	if f.Bridge == nil || f.hasRole(health.RoleStandby) {
		return f.Now.Sub(p.seenAt) >= unseenStandstillAfter
	}
	mayBeParked := f.Config.Polls() && f.Bridge.Parked > 0
	return f.Now.Sub(p.seenAt) >= standstillAfter && !mayBeParked
}

// oldestRow follows the oldest unpublished row of polled tables. Its own time may be backdated, so only the checks show that it waits.
type oldestRow struct {
	// created is that time, and seenSince when the row became the oldest.
	created, seenSince time.Time
	rows               slotmonitor.Number
}

// asWatched returns a backlog whose age is at most the time for which it has been seen to stand still. b may be nil.
// It does not change b, but records it in o: the time starts again when another row is the oldest, or the count falls.
func (o *oldestRow) asWatched(b *slotmonitor.Backlog, now time.Time) *slotmonitor.Backlog {
	if b == nil || !b.Age.Known() {
		return b
	}

	const countMayTake = 10 * time.Second
	created := now.Add(-b.Age.Duration())
	if created.Sub(o.created).Abs() > countMayTake || b.Rows < o.rows {
		o.created, o.seenSince = created, now
	}
	o.rows = b.Rows

	watched := *b
	watched.Waited = 0
	watched.Age = min(b.LongestWait(), slotmonitor.Number(now.Sub(o.seenSince).Seconds()))
	return &watched
}
