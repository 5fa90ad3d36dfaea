package missing

import (
	"math"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

// A stream keeps only the events of one aggregate in order. So a row that follows the row of the stream's first message may have been stored
// before it, and have expired. Such a row is at the edge, and counts as older. That needs evidence, because a lost row looks the same.

// edgeSpan is how long after a later row of another aggregate a row is assumed to be stored at most.
const edgeSpan = time.Minute

// peerSpan is how soon after the table's first message another one is stored if both were in flight together. Its row is then a peer.
const peerSpan = time.Second

// edge holds what shows that a row cannot have been stored before the table's first message.
type edge struct {
	// rows is the condition for the rows that existed by then, and that no gap or boundary concerns.
	rows string
	// began is when that message was stored.
	began time.Time
	// start is the number of that message's row. With outboxes[].due, lower numbers can be of later rows.
	start int64
	// end is the number of the first row that was stored more than edgeSpan later, and firsts has each aggregate's first stored row.
	// firsts is nil until findEdge has run.
	end    int64
	firsts map[uint64]rank
	// lastPeer is the highest row number of a peer.
	lastPeer int64
	// peerAge is the age of the newest transaction that has written a peer. With polling, that transaction has marked it.
	peerAge uint64
	// removed is how many messages the stream has removed.
	removed uint64
	// disproved is set if more rows are at the edge than that.
	disproved bool
}

// rank is the number of a row, and the age of its transaction.
type rank struct {
	rowNumber int64
	age       uint64
}

// openEdge gives a table an edge if its earlier messages have expired, or are in another stream. If single messages were deleted, any row may have lost its own.
// Rows that are dated after since are not at the edge.
func (s *side) openEdge(state publish.State, began, since time.Time) {
	beginsLater := state.First > 1 || !s.As.Moved.IsZero()
	if !beginsLater || state.Deleted > 0 {
		return
	}
	expected := outboxsql.Or(s.candidate, s.dated(">", since))
	s.edge = &edge{rows: "(" + expected + ") IS NOT TRUE", began: began, removed: max(state.First, 1) - 1}
}

// mayHaveExpired reports whether a selected row without a message is at the edge.
func (r *run) mayHaveExpired(p *pair) (bool, error) {
	if p.doubt != nearEdge {
		return false, nil
	}
	e := r.found.sides[p.side].edge
	if e.firsts == nil {
		if err := r.findEdge(p.side, e); err != nil {
			return false, err
		}
	}
	return !e.disproved && r.found.sides[p.side].isAtEdge(p), nil
}

// isAtEdge reports whether a row may have been stored before the table's first message.
func (s *side) isAtEdge(p *pair) bool {
	e := s.edge
	if first, ok := e.firsts[p.aggregateID]; ok && s.follows(p, first) {
		return false
	}
	// A slot sends a row as soon as it exists, which edge.rows has checked. With polling, the mark shows when it was sent.
	dated := s.t.CreatedName() != "" && !s.t.Marks
	oldEnough := dated || p.age >= e.peerAge
	if s.order.ByVersion { // row numbers do not order different aggregates
		return oldEnough
	}
	within := p.rowNumber < e.end && (p.rowNumber > e.start || s.t.Due == "")
	if s.sentInOrder() && !within {
		return false
	}
	return oldEnough || p.rowNumber < e.lastPeer
}

// sentInOrder reports whether rows of different aggregates are sent roughly in the table's order.
func (s *side) sentInOrder() bool { return s.grows() || s.t.Due != "" }

// follows reports whether a row was published after another one of its aggregate.
func (s *side) follows(p *pair, other rank) bool {
	switch {
	case !s.ordered:
		return p.age < other.age
	case s.sentInOrder() || s.order.ByVersion:
		return p.rowNumber >= other.rowNumber
	}
	return p.rowNumber >= other.rowNumber && p.age <= other.age
}

// findEdge completes an edge. That takes two passes over all rows, which most comparisons do not need.
func (r *run) findEdge(side int, e *edge) error {
	e.end = math.MaxInt64
	e.peerAge = math.MaxUint64
	e.firsts = map[uint64]rank{}
	lowest := uint64(math.MaxUint64) // stream sequence
	err := r.eachPair(func(p *pair, _ string) {
		if p.side != side || p.inOrderAt == 0 {
			return
		}
		if p.seq < lowest {
			lowest = p.seq
			e.start = p.rowNumber
		}
		e.addStored(p)
	})
	s := r.found.sides[side]
	if err != nil || !s.As.Moved.IsZero() { // another stream may have any number of messages
		return err
	}
	var atEdge uint64
	err = r.eachPair(func(p *pair, key string) {
		undecided := p.side == side && p.seq == 0 && p.doubt == nearEdge
		if undecided && s.isAtEdge(p) && !r.isParked(side, key) {
			atEdge++
		}
	})
	e.disproved = atEdge > e.removed
	return err
}

// addStored takes the evidence of a row that was stored in order.
func (e *edge) addStored(p *pair) {
	after := time.UnixMicro(p.inOrderAt).Sub(e.began)
	if after > edgeSpan {
		e.end = min(e.end, p.rowNumber)
		return
	}
	if after <= peerSpan {
		e.lastPeer = max(e.lastPeer, p.rowNumber)
		e.peerAge = min(e.peerAge, p.age)
	}
	first, known := e.firsts[p.storedAggregate]
	olderTwin := p.rowNumber == first.rowNumber && p.age > first.age // without an order, all rows have the same number
	if !known || p.rowNumber < first.rowNumber || olderTwin {
		e.firsts[p.storedAggregate] = rank{p.rowNumber, p.age}
	}
}
