package missing

import (
	"hash/maphash"

	"github.com/tidegate-cdc/tidegate/publish"
)

// Memory holds what comparisons have read of the streams, so that the next one reads only what was stored since. The zero value is empty.
// The caller closes it.
type Memory struct {
	seed      maphash.Seed
	messages  *spool // side, stream sequence, flags, the aggregate's id, when it was stored; the row's key. The bucket is that of the row's id
	positions *spool // side, stream sequence, timeline, LSN, index, aggregate; the row's key. The bucket is that of the aggregate
	sides     []remembered
	complete  bool // the last comparison was not interrupted
	// floor is a transaction id. The last comparison has found no row below it that has to be published.
	floor uint64
}

// remembered is what was read for one table.
type remembered struct {
	table, stream string
	foreignUpTo   uint64
	state         publish.State // of the stream, when it was last read
	firsts        []storedKey   // the table's first messages. The first whose row still exists shows where the stream begins.

	messages, late, redelivered int64
}

// HasRows reports whether a comparison with Recent can leave rows out.
func (m *Memory) HasRows() bool { return m.complete && m.floor > 0 }

// Close removes the temporary files, and empties m.
func (m *Memory) Close() {
	discard(m.messages, m.positions)
	*m = Memory{}
}

// open prepares m for a comparison of sides whose streams are in some states. It forgets everything unless each stream has only grown,
// or has lost messages at its beginning.
func (m *Memory) open(dir string, sides []TableAndStream, states []publish.State) (err error) {
	usable := m.complete && len(m.sides) == len(sides)
	for i := 0; usable && i < len(sides); i++ {
		was, now := &m.sides[i], states[i]
		grown := now.Last >= was.state.Last && now.Deleted == was.state.Deleted &&
			(now.First > was.state.First || now.First == was.state.First && now.FirstAt.Equal(was.state.FirstAt))
		usable = was.table == sides[i].Table.Name && was.stream == sides[i].Stream.Name &&
			(was.state.Last == 0 || grown && was.foreignUpTo == sides[i].ForeignUpTo && !sides[i].RemovesConsumed())
	}
	if m.complete = false; usable {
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
