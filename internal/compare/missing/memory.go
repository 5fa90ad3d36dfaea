package missing

import (
	"hash/maphash"

	"github.com/tidegate-cdc/tidegate/publish"
)

// Memory holds what comparisons have read of the streams, so that the next one reads only what was stored since. The zero value is empty.
// The caller closes it.
type Memory struct {
	seed maphash.Seed
	// messages has a record for each message, in the bucket of the row's id. messageOf decodes it.
	messages *spool
	// positions has a record for each message whose order is checked, in the bucket of its aggregate. Its numbers are the side, the
	// stream sequence, the timeline, the LSN, the index and the aggregate. Its bytes are the row's key.
	positions *spool
	sides     []remembered
	// complete means that the last comparison was not interrupted.
	complete bool
	// floor is a transaction id. The last comparison has found no row below it that has to be published.
	floor uint64
	// nextXID is that of the last comparison's snapshot.
	nextXID uint64
}

// remembered is what was read for one table.
type remembered struct {
	table, stream string
	foreignUpTo   uint64
	// state is that of the stream when it was last read.
	state publish.State
	// firsts holds the table's first messages. Their rows show where the stream begins.
	firsts []firstMessage

	// These are 0 unless a limit has removed messages before they were read. beganAnewAt is the stream sequence from which firsts was
	// collected again. coveredBelow becomes streamFacts.coveredBelow.
	beganAnewAt, coveredBelow uint64
}

// isValidFor reports whether a comparison may go on from what was read, now that the side's stream is in some state.
func (r *remembered) isValidFor(s *TableAndStream, now publish.State) bool {
	if r.table != s.Table.Name || r.stream != s.Stream.Name {
		return false
	}
	if r.state.Last == 0 { // nothing was read
		return true
	}
	return continues(r.state, now) && r.foreignUpTo == s.ForeignUpTo && !s.RemovesConsumed()
}

// continues reports whether a stream has only grown, or has lost messages at its beginning.
func continues(was, now publish.State) bool {
	if now.Last < was.Last || now.Deleted != was.Deleted {
		return false
	}
	sameBeginning := now.First == was.First && now.FirstAt.Equal(was.FirstAt)
	return sameBeginning || now.First > was.First
}

// HasRows reports whether a comparison with Recent can leave rows out.
func (m *Memory) HasRows() bool { return m.complete && m.floor > 0 }

// Close removes the temporary files, and empties m.
func (m *Memory) Close() {
	discard(m.messages, m.positions)
	*m = Memory{}
}

// open prepares m for a comparison of sides whose streams are in some states. It forgets everything unless each stream has only grown,
// or has lost messages at its beginning. It also forgets everything after an interrupted comparison, and in the other cases of isValidFor. m
// stays incomplete until run.compare has succeeded.
func (m *Memory) open(dir string, sides []TableAndStream, states []publish.State) (err error) {
	usable := m.complete && len(m.sides) == len(sides)
	for i := 0; usable && i < len(sides); i++ {
		usable = m.sides[i].isValidFor(&sides[i], states[i])
	}
	m.complete = false
	if usable {
		return nil
	}
	m.Close()
	m.seed = maphash.MakeSeed()
	for _, s := range sides {
		m.sides = append(m.sides, remembered{table: s.Table.Name, stream: s.Stream.Name})
	}
	return m.emptySpools(dir)
}

// emptySpools replaces the temporary files with empty ones.
func (m *Memory) emptySpools(dir string) (err error) {
	discard(m.messages, m.positions)
	if m.messages, err = newSpool(dir, m.seed, buckets); err == nil {
		m.positions, err = newSpool(dir, m.seed, buckets)
	}
	return err
}
