package missing

import (
	"math"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/publish"
)

// A stream keeps only the events of one aggregate in order. So a row that follows the row of the stream's first message may have been stored
// before it, and have expired. Such a row is at the edge, and counts as older.

// edgeSpan is how long after a later row of another aggregate a row is assumed to be stored at most.
const edgeSpan = time.Minute

// edge holds what shows that a row cannot have been stored before the table's first message.
type edge struct {
	rows  string    // the condition for the rows that existed by then, and that no gap or boundary concerns
	began time.Time // when that message was stored
	// start is the number of that message's row. With outboxes[].due, lower numbers can be of later rows.
	start int64
	// end is the number of the first row that was stored more than edgeSpan later, and firsts that of each aggregate's first stored row.
	// firsts is nil until findEdge has run.
	end    int64
	firsts map[uint64]int64
}

// openEdge gives a table an edge if its earlier messages have expired, or are in another stream. If single messages were deleted, any row may have lost its own.
func (s *side) openEdge(state publish.State, began time.Time) {
	beginsLater := state.First > 1 || !s.As.Moved.IsZero()
	if !beginsLater || state.Deleted > 0 {
		return
	}
	expected := s.candidate
	if s.t.CreatedName() != "" {
		expected = outboxsql.Or(expected, s.t.Ready(">", latest(began, s.As.Redated)))
	}
	s.edge = &edge{rows: "(" + expected + ") IS NOT TRUE", began: began}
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
	first, stored := e.firsts[p.aggregateID]
	within := p.rowNumber < e.end && (p.rowNumber > e.start || r.found.sides[p.side].t.Due == "")
	return (within || r.found.sides[p.side].order.ByVersion) && (!stored || p.rowNumber < first), nil
}

// findEdge sets start, end and firsts. That takes a pass over all buckets, which most comparisons do not need.
func (r *run) findEdge(side int, e *edge) error {
	e.end, e.firsts = math.MaxInt64, map[uint64]int64{}
	until := e.began.Add(edgeSpan).UnixMicro()
	lowest := uint64(math.MaxUint64) // stream sequence
	for bucket := range buckets {
		b, err := r.load(bucket, func(int, Finding) {})
		if err != nil {
			return err
		}
		for _, p := range b.pairs {
			if p.side != side || p.inOrderAt == 0 {
				continue
			}
			if p.seq < lowest {
				lowest, e.start = p.seq, p.rowNumber
			}
			switch first, known := e.firsts[p.storedAggregate]; {
			case p.inOrderAt > until:
				e.end = min(e.end, p.rowNumber)
			case !known || p.rowNumber < first:
				e.firsts[p.storedAggregate] = p.rowNumber
			}
		}
	}
	return nil
}
