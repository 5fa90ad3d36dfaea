package drift

import (
	"math/rand/v2"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// lastLook is what a survey has found of a table that was in order. It stays true while the table's version does.
type lastLook struct {
	version string
	seen    changes.Seen
	parts   int
	until   time.Time
}

// lookEvery is about how often a table is examined although its version is the same, for the changes that a version does not show.
const lookEvery = 2 * time.Minute

// remember records a look, unless the table can become unfit by rows alone, or waits for something.
func (m *member) remember(version string, shape *changes.Shape, seen changes.Seen) {
	if m.look = nil; seen.Settled != 0 && !shape.Unfit {
		m.look = &lastLook{version, seen, len(shape.Parts) - 1, time.Now().Add(lookEvery/2 + rand.N(lookEvery))}
	}
}

// unchanged returns the last look if it still holds, and the ledger has taken all of it in.
func (m *member) unchanged(version string, known changes.State) *lastLook {
	if m.look == nil || m.look.version != version || time.Now().After(m.look.until) {
		return nil
	}
	for oid, now := range m.look.seen.Parts {
		if !known.Parts[oid].Is(now.Part) {
			return nil
		}
	}
	return m.look
}
