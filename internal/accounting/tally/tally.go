// Package tally counts the rows that this process has stored, but that verification (package selfcheck) has never compared.
//
// Verification finds new rows by a column that should grow. It misses a row that sorts below those already compared, or that is deleted
// before the next round. The tally notices that from the numbers: if 100 rows were stored and the rounds found 97, at least 3 were not
// compared.
//
// Rows are counted in batches, and the start of each round closes a batch. With a synchronous standby, some of its rows may be committed
// but not yet visible. That round waits for their transactions, so the round after it must have found them all. A found row counts for the
// batch that contains the stream sequence of its message, so newer rows cannot make up for missed ones. In doubt, a row is not counted as
// missed.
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

// Position is how far an outbox's record of verification has come. The tally only compares positions, to notice that another process
// has moved the record.
type Position struct {
	// After is the order value above which rows are yet to be compared.
	After string
	// XID and At are the transaction id and the time of the record's last cut. At is in Unix microseconds.
	XID uint64
	At  int64
}

type outbox struct {
	// position is how far the outbox's record of verification had come when this process last read or wrote it. If the stored record
	// differs, the counts start again: see Follow.
	position Position
	// firstXID is the lowest transaction id whose rows are counted. Older rows may be from before verification began, so no round would find
	// them.
	firstXID uint64
	// A batch moves through these three. open counts the rows that are being stored. closed was ended by the start of the present round. due
	// was ended a round earlier: its rows that the present round does not find were missed.
	open, closed, due batch
}

// batch counts rows whose messages have the stream sequences from first to last.
type batch struct {
	first, last uint64
	// stored counts the rows, and found those that verification has found. ahead counts the stored rows whose created_at is in the future:
	// see Ahead.
	stored, ahead, found int64
}

// Ahead is how far a row's created_at may lie after its commit, as when the application's clock is fast. Beyond that, the row is "dated
// ahead", and verification leaves it for a later round.
const Ahead = time.Minute

// xidReach is how far firstXID may lag behind the last cut, before Saved moves it up. An event has only the low 32 bits of its
// transaction id. These wrap around, so they can be compared only with an id that is not too far away.
const xidReach = 1 << 30

// Stored counts a row whose message the stream has stored at the sequence seq. Call it only for a row from the slot that was stored in
// order and for the first time. It does nothing until Follow was called for the table, nor for a row from before firstXID.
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

// Follow tells the tally the position in the stored record of verification, at the start of a round or a session. If that is not where this
// process last left it, the counts start again from zero. Another instance may have compared the counted rows, or verification may have
// started again.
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

// CloseBatches ends the open batch of each outbox. A round must call it before it takes its cuts, so that all rows of the batch precede
// them. If a failed round has left a closed batch, that one stays closed, and the open one goes on growing.
func (t *Tally) CloseBatches() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, o := range t.byTable {
		if o.closed.stored == 0 {
			o.closed, o.open = o.open, batch{}
		}
	}
}

// Found counts the rows that verification has found in the stream. seqs holds the stream sequences of their messages.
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

// Shortfall returns how many rows of the due batch verification has missed, at least. Call it after the last pass of a round. With
// defersAhead, rows that are dated ahead do not count as missed: a later round compares them when their created_at has come.
func (t *Tally) Shortfall(table string, defersAhead bool) (rows int64) {
	t.with(table, func(o *outbox) {
		rows = o.due.stored - o.due.found
		if defersAhead {
			rows -= o.due.ahead
		}
	})
	return max(0, rows)
}

// Saved tells the tally the position that a pass has written to the record. complete means that this was the round's last pass, and that
// the Shortfall is recorded. The closed batch then becomes due.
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
