package monitor

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// unseenStandstillAfter replaces standstillAfter if no active bridge answers. Waiting rows are then the only sign of its problems.
const unseenStandstillAfter = 4 * time.Minute

const askBridge = "start the bridge if none runs. Otherwise run tidegate status beside the active one, and give the monitor its address with --listen"

// progress follows whether waiting rows are being published. Only an active bridge with a slot reports a rate.
type progress struct {
	oldest oldestRow
	// seenAt is the last time at which rows have moved, may have moved, or have not waited.
	seenAt time.Time
	// watching means that the same rows have waited since then. A polled backlog that is too large to count can fall unseen.
	watching bool
}

// observe updates seenAt and watching, once for each check. An unknown backlog counts as progress. It calls asWatched only to update p.oldest.
func (p *progress) observe(c Check, f *status.Facts) {
	backlog := c.Backlog
	if f.Slot != nil {
		backlog = f.Slot.Backlog
	}
	p.oldest.asWatched(backlog)

	waits := backlog != nil && backlog.Age > 0
	if p.oldest.seenSince.After(p.seenAt) || !waits {
		p.watching = false
	}
	if !p.watching || stores(f.Bridge) {
		p.seenAt = time.Now()
	}
	if waits && (!backlog.More || f.Slot != nil) {
		p.watching = true
	}
}

// lacksFor returns for how long rows have stood still.
func (p *progress) lacksFor() time.Duration { return time.Since(p.seenAt) }

// standsStill reports whether rows have stood still for too long. With polling, parked rows stay in the backlog. So it is false while an active
// bridge reports any.
func (j *Judge) standsStill(f *status.Facts) bool {
	if f.Bridge == nil || isStandby(f.Bridge) {
		return j.progress.lacksFor() >= unseenStandstillAfter
	}
	mayBeParked := j.config.Polls() && f.Bridge.Parked > 0
	return j.progress.lacksFor() >= standstillAfter && !mayBeParked
}

// waitsUnseen reports whether rows stand still, and a bridge that the monitor cannot ask may know why.
func (j *Judge) waitsUnseen(f *status.Facts) bool {
	return (!j.bridgeHasAnswered || isStandby(f.Bridge)) && j.standsStill(f)
}

func isStandby(b *slotmonitor.Bridge) bool { return b != nil && b.Role == string(health.RoleStandby) }

func stores(b *slotmonitor.Bridge) bool { return b != nil && b.Rate > 0 }
