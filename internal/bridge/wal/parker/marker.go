package parker

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// A marker is an event about a whole published table, such as "truncated". It is parked in the queue of that table, so the table's later
// changes wait behind it. It is released only when it is first in its queue, and no aggregate of the table has a queue.
// A change behind it that cannot be published then moves to the queue of its aggregate.

// HasParked reports whether rows of a table are parked.
func (p *Parker) HasParked(o *source.Outbox) bool {
	return p.aggregates[o] > 0 || p.queues[o.TableQueueKey] != nil
}

// ofMarkers reports whether q is the queue of a whole published table.
func (q *parkedQueue) ofMarkers() bool { return q.table && q.outbox.Changes != nil }

// ofUnreadableTable reports whether q is the queue of a whole outbox that cannot be read as configured.
func (q *parkedQueue) ofUnreadableTable() bool { return q.table && q.outbox.Changes == nil }

// queueKey returns the key of the queue that r begins if it cannot be published.
func queueKey(r *inflight.Row) string {
	if r.IsMarker() {
		return r.Outbox.TableQueueKey
	}
	return parking.AggregateOf(r.Pub.Aggregate)
}

// markerWaits reports whether r is a marker that has to wait for parked rows.
func (p *Parker) markerWaits(r *inflight.Row) bool { return r.IsMarker() && p.HasParked(r.Outbox) }

// mayLeave reports whether a row may be published together with those before it in its queue. A waiting row may, and a parked one only on
// request. It does not check the earlier rows: callers stop at the first that may not leave.
func (p *Parker) mayLeave(r *parkedRow) bool {
	if r.Marker {
		q := r.queue
		if q.rows[0] != r {
			return false
		}
		if q.table && p.aggregates[q.outbox] > 0 {
			// Earlier changes of the table are parked in the queues of their aggregates.
			return false
		}
	}
	return r.State == parking.Waiting || r.isRequested()
}

// discarded tells the table's copy of a discarded row. If that was a truncation, consumers keep their old rows. So the table is
// copied again, because the end of a full copy removes them.
func (p *Parker) discarded(r *parking.Row) {
	p.session.Discarded(r.Table)
	if state, live := p.session.TableState(r.Table); live && r.EventType == string(changes.Truncated) {
		state.Wanted = "a truncation was discarded"
		p.session.SetTableState(r.Table, state)
	}
}

// endQueue removes an empty queue. A marker may have waited for that. It does nothing if q has ended before, even if a new queue has its
// key.
func (p *Parker) endQueue(q *parkedQueue, now time.Time) {
	if p.queues[q.key] != q {
		return
	}
	delete(p.queues, q.key)
	if q.table || q.outbox == nil {
		return
	}
	p.aggregates[q.outbox]--
	if whole := p.queues[q.outbox.TableQueueKey]; whole != nil && whole.ofMarkers() {
		p.advanceQueue(whole, now)
	}
}
