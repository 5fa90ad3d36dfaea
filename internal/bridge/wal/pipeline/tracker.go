package pipeline

import (
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// lsnTracker finds out which LSN may be confirmed. It holds rows and marks in WAL order. Acknowledgements arrive in any order, so
// only finished rows at the front count:
//
//   - confirmable: every transaction whose commit ends at or before this LSN is stored or parked;
//   - ended: the same, but always the end of a transaction and never the end of an idle server's WAL.
//
// ordered.Publisher tracks which rows inside a transaction are stored. Only one goroutine may use a tracker.
type lsnTracker struct {
	entries []entry // a queue that begins at head
	head    int
	removed uint64 // how many entries were in front of entries[0]
	rows    int    // unfinished

	confirmable decoder.LSN
	lastCommit  decoder.LSN
	committedAt time.Time // of the last finished row
}

// entry is a row, or a mark: an LSN that may be confirmed once every row before it is finished.
type entry struct {
	unfinished bool // it is a row that is neither stored nor parked
	mark       decoder.LSN
	lastCommit decoder.LSN // end LSN of the last transaction that the mark covers; 0 if none
	at         time.Time
}

// addRow adds an unfinished row and returns its number, for finishRow.
func (t *lsnTracker) addRow(committedAt time.Time) (number uint64) {
	t.entries = append(t.entries, entry{unfinished: true, at: committedAt})
	t.rows++
	return t.removed + uint64(len(t.entries)) - 1
}

// finishRow marks a row as stored or parked.
func (t *lsnTracker) finishRow(number uint64) {
	t.entries[number-t.removed].unfinished = false
	t.rows--
}

// addMark records that lsn may be confirmed once everything added before is finished. lsn is the end of a transaction, or the end
// of the server's WAL while no transaction is open. end is the end of the last transaction up to lsn, or 0. Marks without a row
// between them are merged.
func (t *lsnTracker) addMark(lsn, end decoder.LSN) {
	if n := len(t.entries); n == t.head || t.entries[n-1].mark == 0 {
		t.entries = append(t.entries, entry{})
	}
	e := &t.entries[len(t.entries)-1]
	e.mark = max(e.mark, lsn)
	e.lastCommit = max(e.lastCommit, end)
}

// advance removes finished rows and marks from the front.
func (t *lsnTracker) advance() {
	for ; t.head < len(t.entries) && !t.entries[t.head].unfinished; t.head++ {
		e := &t.entries[t.head]
		t.confirmable = max(t.confirmable, e.mark)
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
	t.entries, t.head = t.entries[:n], 0
}
