package slotmonitor

import (
	"math"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// Windows over which growth is measured.
const (
	shortWindow = 5 * time.Minute
	longWindow  = time.Hour
)

// stuckAfter is how long restart_lsn must not move before a slot that is being read counts as stuck. PostgreSQL itself moves it
// only a few times a minute.
const stuckAfter = time.Minute

// caughtUpBytes is how much WAL a slot may retain although its reader has nothing left to read.
const caughtUpBytes = 1 << 20

// History records the WAL that one slot retained during the last hour.
type History struct {
	points []point
	// moved is when restart_lsn was last seen to move, or had no reason to.
	moved time.Time
	// active is when the slot was last seen to be read. It is zero if it never was.
	active time.Time
	// idleSince is when the slot became idle; zero while it is read.
	idleSince time.Time
	// idleSinceKnown means that the server reports idleSince, or that the slot was seen to become idle.
	idleSinceKnown bool
	// noFiles means that the last listing found no spill files.
	noFiles bool
	// listedAt is the slot's Spilled at that listing.
	listedAt Number
}

type point struct {
	at                 time.Time
	wal                decoder.LSN
	restart, confirmed decoder.LSN
	spilled            Number
}

// Add records the slot's state at one look.
// at is the server's time, and wal its current LSN. Points that are older than longWindow are dropped.
func (h *History) Add(at time.Time, wal decoder.LSN, s *Slot) {
	if n := len(h.points); n > 0 && wal < h.points[n-1].wal { // the server was restored: earlier points do not count
		h.points = nil
	}
	caughtUp := s.Holder != nil && wal < s.Restart+caughtUpBytes
	if n := len(h.points); n == 0 || h.points[n-1].restart != s.Restart || caughtUp {
		h.moved = at
	}

	switch {
	case s.Holder != nil:
		h.active = at
		h.idleSince, h.idleSinceKnown = time.Time{}, false
	case !s.InactiveSince.IsZero():
		h.idleSince, h.idleSinceKnown = s.InactiveSince, true
	case h.idleSince.IsZero():
		h.idleSince, h.idleSinceKnown = at, !h.active.IsZero()
	}

	old := slices.IndexFunc(h.points, func(p point) bool { return at.Sub(p.at) <= longWindow })
	if old < 0 {
		old = len(h.points)
	}
	h.points = append(h.points[old:], point{at, wal, s.Restart, s.Confirmed, s.Spilled})
}

// inactive returns how long the slot has not been read, as far as is known; 0 while it is read.
func (h *History) inactive(now time.Time) time.Duration {
	if h.idleSince.IsZero() {
		return 0
	}
	return max(0, now.Sub(h.idleSince))
}

// stuck reports whether the slot retains WAL from an LSN that does not move.
func (h *History) stuck(now time.Time) bool {
	return !h.idleSince.IsZero() || now.Sub(h.moved) >= stuckAfter
}

// Growth returns how fast the WAL that the slot retains grows, in bytes per second, over as much of the window as is recorded.
//
// For a stuck slot this is the rate at which the server writes WAL, even if the slot became stuck only recently. For a moving
// slot, the smallest retained sizes of the window's two halves are compared: restart_lsn moves in steps, and growth between two
// steps is no trend.
//
// The result is unknown with fewer than two points in time, or if the slot has no restart_lsn now. A moving slot also needs one in the
// first half.
func (h *History) Growth(window time.Duration) Number {
	points := h.within(window)
	if len(points) < 2 {
		return Unknown()
	}
	first, last := points[0], points[len(points)-1]
	span := last.at.Sub(first.at).Seconds()
	if span <= 0 || last.restart == 0 {
		return Unknown()
	}
	if h.stuck(last.at) {
		return Number((float64(last.wal) - float64(first.wal)) / span)
	}
	middle := first.at.Add(last.at.Sub(first.at) / 2)
	before := leastRetained(points, func(p point) bool { return p.at.Before(middle) })
	if math.IsInf(before, 1) {
		return Unknown()
	}
	after := leastRetained(points, func(p point) bool { return !p.at.Before(middle) })
	if grown := after - before; math.Abs(grown) >= normalLagBytes { // a smaller change is no trend
		return Number(grown / (span / 2))
	}
	return 0
}

// leastRetained returns the fewest bytes of WAL that the slot retained at the selected points, or +Inf if it had no restart_lsn at any.
func leastRetained(points []point, in func(point) bool) float64 {
	low := math.Inf(1)
	for _, p := range points {
		if in(p) && p.restart != 0 {
			low = min(low, float64(p.wal)-float64(p.restart))
		}
	}
	return low
}

// settled reports whether the slot's state has lasted, and has been watched, long enough for a forecast to justify a warning.
// A minute is enough for a slot that is idle or stuck. One that moves must have been watched for shortWindow.
func (h *History) settled(now time.Time) bool {
	switch {
	case len(h.points) == 0 || now.Sub(h.points[0].at) < stuckAfter:
		return false
	case !h.idleSince.IsZero():
		return now.Sub(h.idleSince) >= stuckAfter
	case now.Sub(h.moved) >= stuckAfter:
		return true
	}
	return now.Sub(h.points[0].at) >= shortWindow
}

// watched returns how long the slot's WAL has been recorded, an hour at most.
func (h *History) watched() time.Duration {
	if len(h.points) == 0 {
		return 0
	}
	return h.points[len(h.points)-1].at.Sub(h.points[0].at)
}

// within returns the points of the window that ends with the latest point.
func (h *History) within(window time.Duration) []point {
	if len(h.points) == 0 {
		return nil
	}
	from := h.points[len(h.points)-1].at.Add(-window)
	i, _ := slices.BinarySearchFunc(h.points, from, func(p point, at time.Time) int { return p.at.Compare(at) })
	return h.points[i:]
}

// ETA returns the number of seconds until safe bytes are used up, at the faster of the two growth rates. It is unknown only if safe is, and 0 if
// nothing is left. It is +Inf without a limit, without growth, and also if neither rate is known.
func ETA(safe, short, long Number) Number {
	rate := math.Inf(-1)
	for _, g := range []Number{short, long} {
		if g.Known() {
			rate = math.Max(rate, float64(g))
		}
	}
	switch {
	case math.IsNaN(float64(safe)):
		return Unknown()
	case safe <= 0:
		return 0
	case math.IsInf(rate, -1) || math.IsInf(float64(safe), 1):
		return Unlimited()
	case rate <= 0:
		return Unlimited()
	}
	return safe / Number(rate)
}

// confirming reports whether the confirmed LSN moved within d before the last look. It returns true while the history is too
// short to decide.
func (h *History) confirming(d time.Duration) bool {
	points := h.within(d)
	if len(points) < 2 || points[len(points)-1].at.Sub(points[0].at) < d/2 {
		return true
	}
	return points[len(points)-1].confirmed != points[0].confirmed
}
