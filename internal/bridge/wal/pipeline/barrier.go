package pipeline

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// barrier orders the markers of one published table. A marker is admitted when the table's earlier rows are stored or parked, and
// later rows when the marker is. The Parker keeps that order among parked rows.
//
// Copied rows and their frame take part if they come through Session.in, without OutOfOrder.
type barrier struct {
	open    int             // admitted rows that are neither stored nor parked
	marker  bool            // the last admitted row was a marker
	waiting []*inflight.Row // reserved, and not admitted yet
}

// HasParked reports whether rows of a published table are parked. A frame that meets some is dropped: see inflight.Row.Postponed.
func (s *Session) HasParked(o *source.Outbox) bool { return s.parker.HasParked(o) }

// dispatchChange reserves a row of a published table, and admits it unless it has to wait.
func (s *Session) dispatchChange(r *inflight.Row, now time.Time) {
	b := s.barriers[r.Outbox]
	if b == nil {
		b = &barrier{}
		s.barriers[r.Outbox] = b
	}
	r.Number = s.tracker.addRow(r.Event.CommittedAt)
	s.Publisher.Reserve(&r.Pub)
	if len(b.waiting) > 0 || !b.isTurnOf(r) || !s.admit(b, r, now) {
		b.waiting = append(b.waiting, r)
	}
}

func (b *barrier) isTurnOf(r *inflight.Row) bool { return b.open == 0 || !b.marker && !r.IsMarker() }

// admit publishes, parks or postpones a row. It returns false if the row has to be parked and there is no room.
func (s *Session) admit(b *barrier, r *inflight.Row, now time.Time) bool {
	marker, waits := r.IsMarker(), s.parker.MustWait(r)
	if marker && waits && r.Event.Run != "" { // a parked frame would stop the whole table
		r.Postponed = true
		s.Publisher.MarkDone(&r.Pub)
		s.FinishRow(r)
		return true
	}
	parks := waits || r.Unpublishable != nil
	if parks && s.parker.IsFull() {
		return false
	}
	b.open++
	b.marker, r.Admitted = marker, true
	if parks {
		s.parker.Park(r, now)
	} else {
		s.Publisher.Enqueue(&r.Pub, now)
	}
	return true
}

// admitWaiting admits the rows whose turn has come. It reports whether one of them lacks room to be parked.
func (s *Session) admitWaiting(now time.Time) (full bool) {
	for _, b := range s.barriers {
		for len(b.waiting) > 0 && b.isTurnOf(b.waiting[0]) {
			if !s.admit(b, b.waiting[0], now) {
				full = true
				break
			}
			b.waiting[0], b.waiting = nil, b.waiting[1:]
		}
	}
	return full
}
