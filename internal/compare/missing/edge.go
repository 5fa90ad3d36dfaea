package missing

import (
	"math"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// A stream keeps only the events of one aggregate in order. So a row that follows the row of the stream's first message may have been stored
// before it, and have expired. Such a row is at the edge, and counts as older. That needs evidence, because a lost row looks the same.

// edgeSpan is how long after a later row of another aggregate a row is assumed to be stored at most.
const edgeSpan = time.Minute

// peerSpan is how soon after the table's first message another one is stored if both were in flight together. Its row is then a peer.
const peerSpan = time.Second

// edge is the part of a selection that says which rows can be at the edge.
type edge struct {
	// rows is the condition for the rows that existed before the table's first message, and that no gap or boundary concerns.
	rows string
	// began is when that message was stored.
	began time.Time
}

// edgeEvidence holds what shows that a row cannot have been stored before the table's first message.
type edgeEvidence struct {
	// start is the number of that message's row. With outboxes[].due, lower numbers can be of later rows.
	start int64
	// end is the lowest number of a row that was stored more than edgeSpan after that message, or math.MaxInt64 if there is none.
	end int64
	// lowestStored holds, by pair.aggregateID, the lowest-numbered row that was stored in order within edgeSpan of that message. Of rows with the
	// same number, it is the one with the oldest transaction.
	lowestStored map[uint64]rank
	// lastPeer is the highest row number of a peer, or 0 if there is none. See peerSpan.
	lastPeer int64
	// peerAge is the age of the newest transaction that has written a peer. With polling, that transaction has marked it.
	// A higher age is older: see pair.age. Without a peer it is math.MaxUint64.
	peerAge uint64
	// disproved is set if more rows are at the edge than the stream has removed messages.
	disproved bool
}

// rank is the number of a row, and the age of its transaction.
type rank struct {
	rowNumber int64
	age       uint64
}

// edgeAt returns an edge if the table's earlier messages have expired, or are in another stream. There is none if single messages were
// deleted, because any row may then have lost its own. But a stream with a maximum age keeps its edge: it has such holes after the purge of
// each tenant that leaves, and a repair would store expired events again.
func (f *facts) edgeAt(start *start, doubtful string) *edge {
	beginsLater := f.stream.isTrimmed() || !f.As.Moved.IsZero()
	expires := f.Stream != nil && f.Stream.MaxAge > 0
	if !beginsLater || f.stream.Deleted > 0 && !expires {
		return nil
	}
	return &edge{rows: not(outboxsql.Or(doubtful, f.dated(">", start.since))), began: f.stream.firstMessages[0].at}
}

// mayHaveExpired reports whether an expected row without a message is at the edge.
// The first call for a side that needs the evidence reads all rows again from the temporary files, and keeps the result in side.edgeEvidence.
func (r *run) mayHaveExpired(p *pair) (_ bool, err error) {
	if p.doubt != nearEdge {
		return false, nil
	}
	s := r.found.sides[p.side]
	if s.edgeEvidence == nil {
		if s.edgeEvidence, err = r.findEdgeEvidence(p.side); err != nil {
			return false, err
		}
	}
	return !s.edgeEvidence.disproved && s.isAtEdge(p, s.edgeEvidence), nil
}

// isAtEdge reports whether a row may have been stored before the table's first message. It was not if an earlier row of its aggregate is still
// stored, or if it lies far from the first row in the table's order. A wrong true leaves a lost row unrepaired, and a wrong false lets a repair
// store an event twice.
func (s *side) isAtEdge(p *pair, e *edgeEvidence) bool {
	if first, ok := e.lowestStored[p.aggregateID]; ok && s.follows(p, first) {
		return false
	}

	// A slot sends a row as soon as it exists, which edge.rows has checked. With polling, the mark shows when it was sent.
	dated := s.isDated() && !s.sql.Marks
	oldEnough := dated || p.age >= e.peerAge
	if s.order.ByVersion { // row numbers do not order different aggregates
		return oldEnough
	}

	within := p.rowNumber < e.end && (p.rowNumber > e.start || s.sql.Due == "")
	if s.sentInOrder() && !within {
		return false
	}
	return oldEnough || p.rowNumber < e.lastPeer
}

// sentInOrder reports whether rows of different aggregates are sent roughly in the table's order.
func (s *side) sentInOrder() bool { return s.grows() || s.sql.Due != "" }

// follows reports whether a row was published after another one of its aggregate.
// Without an order column, the transactions decide. If the order need not be that of the inserts, both have to agree.
func (s *side) follows(p *pair, other rank) bool {
	switch {
	case !s.ordered:
		return p.age < other.age
	case s.sentInOrder() || s.order.ByVersion:
		return p.rowNumber >= other.rowNumber
	}
	return p.rowNumber >= other.rowNumber && p.age <= other.age
}

// findEdgeEvidence returns the evidence for a side whose selection has an edge. The first pass collects it from the rows that were stored in
// order. The second counts the rows that it would put at the edge, and sets disproved. Both read all rows, which most comparisons do not need.
func (r *run) findEdgeEvidence(side int) (*edgeEvidence, error) {
	s := r.found.sides[side]
	e := &edgeEvidence{end: math.MaxInt64, peerAge: math.MaxUint64, lowestStored: map[uint64]rank{}}

	lowestSeq := uint64(math.MaxUint64)
	err := r.eachPair(func(p *pair, _ string) {
		if p.side != side || p.inOrderAt == 0 || p.seq < r.Memory.sides[side].beganAnewAt {
			return
		}
		if p.seq < lowestSeq {
			lowestSeq = p.seq
			e.start = p.rowNumber
		}
		e.addStored(p, time.UnixMicro(p.inOrderAt).Sub(s.selection.edge.began))
	})
	if err != nil || !s.As.Moved.IsZero() { // another stream may have any number of messages
		return e, err
	}

	var atEdge uint64
	err = r.eachPair(func(p *pair, key string) {
		undecided := p.side == side && p.seq == 0 && p.doubt == nearEdge
		if undecided && s.isAtEdge(p, e) && !r.isParked(side, key) {
			atEdge++
		}
	})
	removed := max(s.stream.First, 1) - 1
	e.disproved = atEdge > removed
	return e, err
}

// addStored takes the evidence of a row that was stored in order. after is the time from the table's first message to the row's. The rows may
// come in any order. For example, in a table that is sent in order:
//
//	row  after  shows of a row without a message
//	110  0.5 s  below 110, it may have been in flight with the first message, and have expired (lastPeer)
//	150  20 s   above 150 and of the same aggregate, it was stored later still, so it has not expired (lowestStored)
//	900  2 min  from 900 on, it has not expired, whatever its aggregate (end)
//
// Neither error is safe. If the edge is too wide, a lost row counts as older, and only --all repairs it. If it is too narrow, a repair
// publishes an expired event again.
func (e *edgeEvidence) addStored(p *pair, after time.Duration) {
	if after > edgeSpan {
		e.end = min(e.end, p.rowNumber)
		return
	}
	if after <= peerSpan {
		e.lastPeer = max(e.lastPeer, p.rowNumber)
		e.peerAge = min(e.peerAge, p.age)
	}

	first, known := e.lowestStored[p.storedAggregate]
	sameNumberButOlder := p.rowNumber == first.rowNumber && p.age > first.age // without an order, all rows have the same number
	if !known || p.rowNumber < first.rowNumber || sameNumberButOlder {
		e.lowestStored[p.storedAggregate] = rank{p.rowNumber, p.age}
	}
}
