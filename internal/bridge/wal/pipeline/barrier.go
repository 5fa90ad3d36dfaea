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
	// open counts the admitted rows that are neither stored nor parked.
	open int
	// marker means that the last admitted row was a marker.
	marker bool
	// waiting holds the rows that the publisher has reserved, and that are not admitted yet.
	waiting []*inflight.Row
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
	isNext := len(b.waiting) == 0 && b.isTurnOf(r)
	if isNext && s.admit(b, r, now) {
		return
	}
	b.waiting = append(b.waiting, r)
}

// isTurnOf reports whether a row may be admitted. Changes may be open together, but a marker is always alone.
func (b *barrier) isTurnOf(r *inflight.Row) bool {
	if b.open == 0 {
		return true
	}
	return !b.marker && !r.IsMarker()
}

// admit publishes, parks or postpones a row. It returns false if the row has to be parked and there is no room. Nothing has changed then,
// and the caller keeps the row waiting. The row must be reserved, and have its turn. FinishRow counts b.open down again.
func (s *Session) admit(b *barrier, r *inflight.Row, now time.Time) bool {
	marker := r.IsMarker()
	waits := s.parker.MustWait(r)
	framesCopy := marker && r.Event.Run != ""
	if framesCopy && waits { // parking the begin or end of a copy would stop the whole table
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
	b.marker = marker
	r.Admitted = true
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
			b.waiting[0] = nil
			b.waiting = b.waiting[1:]
		}
	}
	return full
}
