package verify

import (
	"time"

	"github.com/tidegate-cdc/tidegate/slot"
)

// verifyIdle is how long the slot must be without a working bridge before it counts as unused: an instance may just be taking over.
const verifyIdle = 5 * time.Second

// steadyAfter is how long a process must hold the slot to count as working. One that ends at each start holds it for a moment.
const steadyAfter = 4 * time.Second

// holderWatch tells from repeated readings of a slot whether a bridge works on it.
type holderWatch struct {
	atOnce bool // a slot that is free at the first reading counts as unused

	last           slot.State
	heldAt, worked time.Time // since when the last holder has had the slot; when a bridge was last seen working
	holders        int       // how many processes have taken the slot since then
}

// absent reports whether no bridge has worked on the slot for verifyIdle. s is nil if the slot does not exist.
func (w *holderWatch) absent(s *slot.State, now time.Time) bool {
	if s == nil {
		s = &slot.State{}
	}
	first := w.worked.IsZero()
	if s.ActivePID != w.last.ActivePID {
		if w.heldAt = now; s.ActivePID != 0 {
			w.holders++
		}
	}
	if first || s.Confirmed != w.last.Confirmed || s.ActivePID != 0 && now.Sub(w.heldAt) >= steadyAfter {
		w.worked, w.holders = now, 0
	}
	w.last = *s
	return first && w.atOnce && s.ActivePID == 0 || now.Sub(w.worked) > verifyIdle && (s.ActivePID == 0 || w.holders > 1)
}
