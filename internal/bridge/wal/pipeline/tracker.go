package pipeline

import (
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// lsnTracker finds out which LSN may be confirmed. It holds rows and milestones in WAL order. Acknowledgements arrive in any order, so
// only finished rows at the front count.
//
// ordered.Publisher tracks which rows inside a transaction are stored. Only one goroutine may use a tracker.
type lsnTracker struct {
	// entries is a queue that begins at head.
	entries []entry
	head    int
	// removed is how many entries were in front of entries[0].
	removed uint64
	// rows counts the unfinished rows.
	rows int

	// confirmable is an LSN such that every transaction whose commit ends at or before it is stored or parked.
	confirmable decoder.LSN
	// lastCommit is the end of the last such transaction. Unlike confirmable, it does not follow the WAL of an idle server.
	lastCommit decoder.LSN
	// committedAt is the commit time of the last row that has left the queue.
	committedAt time.Time
}

// entry is a row, or a milestone: an LSN that may be confirmed once every row before it is finished.
type entry struct {
	// unfinished means that the entry is a row that is neither stored nor parked.
	unfinished bool
	// milestone is 0 in the entry of a row.
	milestone decoder.LSN
	// lastCommit is the end of the last transaction that the milestone covers, or 0 if there is none.
	lastCommit decoder.LSN
	// at is the commit time of a row.
	at time.Time
}

// addRow adds an unfinished row and returns its number, for finishRow.
func (t *lsnTracker) addRow(committedAt time.Time) (number uint64) {
	t.entries = append(t.entries, entry{unfinished: true, at: committedAt})
	t.rows++
	return t.removed + uint64(len(t.entries)) - 1
}

// finishRow records that a row is stored or parked.
func (t *lsnTracker) finishRow(number uint64) {
	t.entries[number-t.removed].unfinished = false
	t.rows--
}

// addMilestone records that lsn may be confirmed once everything added before is finished. lsn is the end of a transaction, or the end
// of the server's WAL while no transaction is open. end is the end of the last transaction up to lsn, or 0. Milestones without a row
// between them are merged.
func (t *lsnTracker) addMilestone(lsn, end decoder.LSN) {
	if n := len(t.entries); n == t.head || t.entries[n-1].milestone == 0 {
		t.entries = append(t.entries, entry{})
	}
	e := &t.entries[len(t.entries)-1]
	e.milestone = max(e.milestone, lsn)
	e.lastCommit = max(e.lastCommit, end)
}

// advance removes finished rows and milestones from the front.
func (t *lsnTracker) advance() {
	for ; t.head < len(t.entries) && !t.entries[t.head].unfinished; t.head++ {
		e := &t.entries[t.head]
		t.confirmable = max(t.confirmable, e.milestone)
		t.lastCommit = max(t.lastCommit, e.lastCommit)
		if !e.at.IsZero() {
			t.committedAt = e.at
		}
	}
	t.compact()
}

// compact drops the unused entries before head once they are half of the slice. So memory follows the length of the queue, and
// each entry is moved at most once on average.
func (t *lsnTracker) compact() {
	if t.head < 64 || t.head < len(t.entries)/2 {
		return
	}
	n := copy(t.entries, t.entries[t.head:])
	t.removed += uint64(t.head)
	t.entries = t.entries[:n]
	t.head = 0
}
