package verify

import (
	"time"

	"github.com/tidegate-cdc/tidegate/slot"
)

// unusedAfter is how long the slot must be without a working bridge before it counts as unused: an instance may just be taking over.
const unusedAfter = 5 * time.Second

// steadyAfter is how long a process must hold the slot to count as working. One that ends at each start holds it for a moment.
const steadyAfter = 4 * time.Second

// holderWatch tells from repeated readings of a slot whether a bridge works on it.
type holderWatch struct {
	atOnce bool // a slot that is free at the first reading counts as unused

	last     slot.State
	heldAt   time.Time // since when the last holder has had the slot
	workedAt time.Time // when a bridge was last seen working, or the first reading
	holders  int       // how many processes have taken the slot since then
}

// absent takes a reading, and reports whether the slot now counts as unused. s is nil if the slot does not exist.
func (w *holderWatch) absent(s *slot.State, now time.Time) bool {
	if s == nil {
		s = &slot.State{}
	}
	isFirst := w.workedAt.IsZero()
	w.note(s, now)

	isFree := s.ActivePID == 0
	if isFirst {
		return isFree && w.atOnce
	}
	if now.Sub(w.workedAt) <= unusedAfter {
		return false
	}
	// A single new holder may be a standby that is still starting. Several are a bridge that ends at each start.
	return isFree || w.holders > 1
}

// note records who holds the slot, and whether that is a working bridge.
func (w *holderWatch) note(s *slot.State, now time.Time) {
	isHeld := s.ActivePID != 0
	if s.ActivePID != w.last.ActivePID {
		w.heldAt = now
		if isHeld {
			w.holders++
		}
	}

	hasConfirmed := s.Confirmed != w.last.Confirmed
	isSteady := isHeld && now.Sub(w.heldAt) >= steadyAfter
	if w.workedAt.IsZero() || hasConfirmed || isSteady {
		w.workedAt = now
		w.holders = 0
	}
	w.last = *s
}
