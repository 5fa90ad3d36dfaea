package drift

import (
	"math/rand/v2"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// lastRead is what a reading has found of a table that was in order. It stays true while the table's version does.
type lastRead struct {
	version string
	seen    changes.Seen
	parts   int
	until   time.Time
}

// readEvery is about how often a table is examined although its version is the same, for the changes that a version does not show.
// One of those is a change of the roles that the bridge's role belongs to.
const readEvery = 2 * time.Minute

// remember keeps what was read of a table, unless rows alone can make the table unfit, or it waits for open transactions.
func (m *member) remember(version string, shape *changes.Shape, seen changes.Seen) {
	m.last = nil
	if seen.Settled != 0 && !shape.Unfit {
		until := time.Now().Add(readEvery/2 + rand.N(readEvery))
		m.last = &lastRead{version: version, seen: seen, parts: len(shape.Parts) - 1, until: until}
	}
}

// unchanged returns what was last read if it still holds and the ledger has all of its partitions, and otherwise nil.
func (m *member) unchanged(version string, known changes.State) *lastRead {
	if m.last == nil || m.last.version != version || time.Now().After(m.last.until) {
		return nil
	}
	for oid, now := range m.last.seen.Parts {
		if !known.Parts[oid].Is(now.Part) {
			return nil
		}
	}
	return m.last
}
