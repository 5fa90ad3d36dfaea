package parker

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// A marker is an event about a whole published table, such as "truncated". It must keep its place among all changes of that table, and not
// only within one aggregate. For example, an insert is parked, the table is truncated, and another row is inserted:
//
//   - The truncation waits until the first insert is resolved. Otherwise consumers would keep a row that the table has lost.
//   - The second insert waits behind the truncation. Otherwise consumers would remove a row that the table has.
//
// So a marker is parked in a queue of the whole table, and all later changes of the table join that queue. If one of those cannot be
// published when its turn comes, it moves to the queue of its aggregate, and the others go on.

// HasParked reports whether the bucket has parked or waiting rows of a table. A marker of that table, such as a truncation, must wait
// behind them.
func (p *Parker) HasParked(o *source.Outbox) bool {
	return p.aggregates[o] > 0 || p.queues[o.TableQueueKey] != nil
}

// ofMarkers reports whether q is the queue of a whole published table. Such a queue begins when a marker, such as a truncation, is parked,
// and takes all later changes of the table.
func (q *parkedQueue) ofMarkers() bool { return q.table && q.outbox.Changes != nil }

// ofUnreadableTable reports whether q is the queue of a whole outbox whose columns do not fit the configuration. The aggregates of its rows
// are unknown, so they all wait in one queue.
func (q *parkedQueue) ofUnreadableTable() bool { return q.table && q.outbox.Changes == nil }

// queueKey returns the key of the queue that r belongs to: that of its whole table if r is a marker, and otherwise that of its
// aggregate. It is "" if the aggregate is unknown.
func queueKey(r *inflight.Row) string {
	if r.IsMarker() {
		return r.Outbox.TableQueueKey
	}
	return parking.AggregateOf(r.Pub.Aggregate)
}

// markerWaits reports whether r is a marker whose table has rows in the bucket. Such a marker has to wait for all of them.
func (p *Parker) markerWaits(r *inflight.Row) bool { return r.IsMarker() && p.HasParked(r.Outbox) }

// mayLeave reports whether a row may be released, provided that the rows before it in its queue are. It does not check those: callers
// stop at the first row that may not leave.
//
// A waiting row may leave. A parked row may leave only if its retry was requested. A marker must also be first in its queue, and no
// aggregate of its table may have a queue.
func (p *Parker) mayLeave(r *parkedRow) bool {
	if r.Marker {
		q := r.queue
		if q.rows[0] != r {
			return false
		}
		if q.table && p.aggregates[q.outbox] > 0 {
			// Earlier changes of the table are still parked in the queues of their aggregates, and the marker must not overtake them.
			return false
		}
	}
	return r.State == parking.Waiting || r.isRequested()
}

// discarded tells the copier, which takes snapshots of published tables, that a row was discarded. If that row was a truncation,
// consumers never learn of it, and would keep rows that the table has lost. So a new snapshot is requested. At its end, consumers remove
// the rows that it did not contain.
func (p *Parker) discarded(r *parking.Row) {
	p.session.Discarded(r.Table)
	if state, live := p.session.TableState(r.Table); live && r.EventType == string(changes.Truncated) {
		state.Wanted = "a truncation was discarded"
		p.session.SetTableState(r.Table, state)
	}
}

// endQueue removes an empty queue. If a marker of the same table has waited for that queue, the marker may leave next. A second call for
// q does nothing, so it cannot remove a newer queue that has the same key.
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
