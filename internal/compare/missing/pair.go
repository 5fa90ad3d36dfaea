package missing

import (
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// pair is a row and its first message.
type pair struct {
	side int
	// ordinal is the row's position among the expected rows, from 1. It is 0 if the row is not expected.
	ordinal int64
	// rowNumber is its position among all rows.
	rowNumber int64
	// aggregate is a hash of its table and aggregate. It is set only if the stream keeps only the newest messages.
	aggregate uint64
	// aggregateID is the hash that is compared with storedKey.aggregate.
	aggregateID uint64
	// seq is the stream sequence of its first message, or 0 if it has none.
	seq    uint64
	at     outboxsql.Address
	doubt  doubt
	origin origin
	// age is how far its transaction id is behind the snapshot.
	age uint64
	// outside means that the flags of the command leave the row out. It and its messages are not counted.
	outside bool
	// marked means that the table shows the row as published.
	marked bool
	// redated means that a message has its id and aggregate, but another created_at. Either that was changed, or the id was used again.
	redated bool
	// inOrderAt is when its message was stored, in microseconds, and storedAggregate that message's aggregateID. Both are 0 for one out of turn.
	inOrderAt       int64
	storedAggregate uint64
}

// doubt is why it is not known whether a row without a message was published.
type doubt uint64

const (
	noDoubt  doubt = iota
	inGap          // it is doubtful, and not expected
	tooOld         // it is older than the stream
	nearEdge       // it is expected, and mayHaveExpired decides
)

// origin is what the boundary says about a row, by the rules of package rowstate.
type origin uint64

const (
	sent origin = iota
	unsent
	unproven
	origins // how many there are
)

// numbers encodes the row for run.rows, without its message.
func (p *pair) numbers() [rowNumbers]uint64 {
	return [...]uint64{
		uint64(p.side), uint64(p.ordinal), uint64(p.rowNumber), p.aggregate, p.aggregateID, p.at.Table, p.at.Row,
		uint64(p.doubt), uint64(p.origin), p.age, bit(p.outside), bit(p.marked),
	}
}

func bit(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

// pairOf decodes a record of run.rows.
func pairOf(n []uint64) pair {
	return pair{
		side:        int(n[0]),
		ordinal:     int64(n[1]),
		rowNumber:   int64(n[2]),
		aggregate:   n[3],
		aggregateID: n[4],
		at:          outboxsql.Address{Table: n[5], Row: n[6]},
		doubt:       doubt(n[7]),
		origin:      origin(n[8]),
		age:         n[9],
		outside:     n[10] != 0,
		marked:      n[11] != 0,
	}
}

// take makes a message the row's first.
func (p *pair) take(m *message) {
	p.seq = m.seq
	if !m.is(outOfTurn) {
		p.inOrderAt = m.at.UnixMicro()
		p.storedAggregate = m.aggregate
	}
}
