// Package tally counts the rows that this process has stored, and that verification has not compared.
//
// The start of a round closes a batch of stored rows. They are all committed, but with a synchronous standby some may not be visible yet.
// That round waits for their transactions, so the next one must have found them all. A found row is assigned to a batch by the stream
// sequence of its message, so the rows of a later batch cannot hide a shortfall. Every doubt lowers the count.
package tally

import (
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
)

// Tally holds the counts of all outboxes. The zero value is ready for use, and safe for concurrent use.
type Tally struct {
	mu      sync.Mutex
	byTable map[string]*outbox
}

// Position is how far the record of verification has come.
type Position struct {
	// After is the order value above which rows are yet to be compared.
	After string
	// XID and At belong to the last cut. At is in Unix microseconds.
	XID uint64
	At  int64
}

type outbox struct {
	// position is where this process has last seen or left the record.
	position Position
	// firstXID is the lowest transaction id whose rows count. Earlier rows may precede the beginning of verification.
	firstXID uint64
	// open takes new rows. The present round waits for the transactions of closed, and is the last that can find the rows of due.
	open, closed, due batch
}

// batch counts rows whose messages have the stream sequences from first to last.
type batch struct {
	first, last uint64
	// ahead counts those of the stored rows that are dated ahead.
	stored, ahead, found int64
}

// Ahead is by how much the time of a row must follow its commit for the row to be dated ahead.
const Ahead = time.Minute

// xidReach keeps firstXID so near to the present that the 32 bits of an event's transaction id can be compared with it.
const xidReach = 1 << 30

// Stored counts a row that came from the slot, and that was stored in order and for the first time. It does nothing before Follow.
func (t *Tally) Stored(table string, e *event.Event, seq uint64) {
	t.with(table, func(o *outbox) {
		if int32(e.XID-uint32(o.firstXID)) < 0 { //nolint:gosec // transaction ids wrap around
			return
		}
		b := &o.open
		if b.stored == 0 || seq < b.first {
			b.first = seq
		}
		b.last = max(b.last, seq)
		b.stored++
		if e.CreatedAt.After(e.CommittedAt.Add(Ahead)) {
			b.ahead++
		}
	})
}

// Follow takes the position from which a round or a session goes on. If this process has not left the record there, the unsettled rows are
// forgotten: another instance may have compared them, or verification has begun anew.
func (t *Tally) Follow(table string, p Position) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if o := t.byTable[table]; o != nil && o.position == p {
		return
	}
	if t.byTable == nil {
		t.byTable = map[string]*outbox{}
	}
	t.byTable[table] = &outbox{position: p, firstXID: p.XID}
}

// CloseBatches must be called before a round takes its cuts. A batch that a failed round has closed stays the closed one.
func (t *Tally) CloseBatches() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range t.byTable {
		if o.closed.stored == 0 {
			o.closed, o.open = o.open, batch{}
		}
	}
}

// Found takes the stream sequences at which a pass has found rows.
func (t *Tally) Found(table string, seqs []uint64) {
	t.with(table, func(o *outbox) {
		for _, b := range []*batch{&o.due, &o.closed, &o.open} {
			for _, seq := range seqs {
				if b.first <= seq && seq <= b.last {
					b.found++
				}
			}
		}
	})
}

// Shortfall returns how many rows at least were not compared, after the last pass of a round. defersAhead means that a row that is
// dated ahead is compared when its time has come.
func (t *Tally) Shortfall(table string, defersAhead bool) (rows int64) {
	t.with(table, func(o *outbox) {
		rows = o.due.stored - o.due.found
		if defersAhead {
			rows -= o.due.ahead
		}
	})
	return max(0, rows)
}

// Saved takes the position that a pass has saved. complete means that it was the last of its round, and has saved the Shortfall.
func (t *Tally) Saved(table string, p Position, complete bool) {
	t.with(table, func(o *outbox) {
		o.position = p
		if p.XID > o.firstXID+xidReach {
			o.firstXID = p.XID - xidReach
		}
		if complete {
			o.due, o.closed = o.closed, batch{}
		}
	})
}

func (t *Tally) with(table string, do func(*outbox)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if o := t.byTable[table]; o != nil {
		do(o)
	}
}
