// Package parker parks rows that cannot be published (poison messages), and releases them. It takes the place of a dead letter
// queue. Package parking defines how they are stored.
package parker

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/text/stray"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Parker implements pipeline.Parker. It writes a row that cannot be published, and later rows of its aggregate, to the KV bucket
// of parked rows, through the session's publisher. A row stays reserved until the bucket has it, so no checkpoint covers it
// before. A row that leaves the bucket is published as a late row. Then its new state is written.
type Parker struct {
	session *pipeline.Session
	res     *instance.Resources
	// rows holds, by name, all rows that the bucket held when the session began, in any state, and the unresolved ones since.
	// resentUpTo is the highest outbox position of the former: up to there the slot may send a row that is in the bucket.
	rows       map[string]*parkedRow
	resentUpTo event.Position
	// queues holds every queue by its key.
	queues map[string]*parkedQueue
	// ready holds the queues whose first row may be published.
	ready map[*parkedQueue]bool
	// aggregates counts for each table how many of its aggregates have a queue.
	aggregates map[*source.Outbox]int
	// count is the number of unresolved rows, including those that are being written to the bucket.
	count int
	// shown is cleared if a queue may have changed since the last Show.
	shown bool

	// fetching is set while rows are being read from the bucket.
	fetching bool
	// fetchAfter ends the pause after a failed read of parked or of requested rows. It delays both kinds.
	fetchAfter time.Time
	requests
	space
}

// parkedQueue holds the unresolved rows of an aggregate, or of a table that cannot be read as configured or has a parked marker.
type parkedQueue struct {
	// key is the hash of the aggregate, the outbox's TableQueueKey for a whole table, or the name of a row whose aggregate is unknown.
	key string
	// outbox is nil if the table is not configured.
	outbox *source.Outbox
	// table is set if this is the queue of a whole table.
	table bool
	// rows holds those that the bucket has stored, in the order in which they were parked.
	rows []*parkedRow
	// writing counts the rows that are being written to the bucket.
	writing int
	// releasing is true while rows of the queue are being published. Later rows of the aggregate then wait in memory until the
	// queue is empty or its first row cannot be published. So the queue empties however fast new rows arrive.
	releasing bool
	// busy counts the rows that are being released or discarded.
	busy int
	// blocked is set if one of the busy rows cannot be published, so that those behind it stay.
	blocked bool
	// waiting holds the rows that wait in memory while releasing is set.
	waiting []*inflight.Row
}

type parkedRow struct {
	*parking.Row
	queue *parkedQueue
	// request is the request to retry or discard the row, or nil.
	request *activeRequest
	// busy is set while the row is being released or discarded.
	busy bool
	// stateWrite is a write to the bucket that is reserved while the row is being published, and then stores the row's new state.
	// Until both are stored, the checkpoint's stream sequence stays before the event, so that a later session finds both.
	stateWrite *inflight.Row
	// follows means that the retry of an earlier change of its table's row applies to this one too. tooLarge means that the current retry
	// has found it too large for a message, and repairs it.
	follows, tooLarge bool
}

// isRequested reports whether a command waits for the row, or for an earlier one that it follows.
func (p *parkedRow) isRequested() bool { return p.request != nil || p.follows }

// fetcher reads from the bucket and from the tables. Its methods may run outside the loop.
type fetcher struct{ res *instance.Resources }

// New returns the Parker of a session.
func New(s *pipeline.Session) pipeline.Parker { return newParker(s) }

func newParker(s *pipeline.Session) *Parker {
	return &Parker{
		session:    s,
		res:        s.Resources,
		rows:       map[string]*parkedRow{},
		queues:     map[string]*parkedQueue{},
		ready:      map[*parkedQueue]bool{},
		aggregates: map[*source.Outbox]int{},
		requests:   requests{spareSQL: make(chan source.LazySQL)},
	}
}

// MustWait reports whether a row has to wait behind a parked one.
func (p *Parker) MustWait(r *inflight.Row) bool { return p.queueOf(r) != nil || p.markerWaits(r) }

// IsFull reports whether there is no room to park another row.
func (p *Parker) IsFull() bool {
	return p.count >= p.res.Config.Park.MaxRows || p.room.IsFull(p.unstored)
}

// Park parks a reserved row that cannot be published or has to wait.
func (p *Parker) Park(r *inflight.Row, now time.Time) { p.park(r, p.queueOf(r), now) }

// Step starts to release rows, and to carry out requests of commands.
func (p *Parker) Step(now time.Time) {
	p.startRelease(now)
	p.startRequest(now)
	p.startRefresh(now)
	p.startForget(now)
}

// queueOf returns the queue in which r has to wait; nil if there is none.
func (p *Parker) queueOf(r *inflight.Row) *parkedQueue {
	if len(p.queues) == 0 || r.Outbox == nil {
		return nil
	}
	if q := p.queues[r.Outbox.TableQueueKey]; q != nil {
		return q
	}
	return p.ownQueue(r)
}

// ownQueue returns the queue of r's aggregate; nil if there is none.
func (p *Parker) ownQueue(r *inflight.Row) *parkedQueue {
	return p.queues[queueKey(r)]
}

// newQueue creates the queue of an aggregate. A row whose aggregate is unknown gets a queue of its own.
func (p *Parker) newQueue(o *source.Outbox, aggregate, name string) *parkedQueue {
	q := &parkedQueue{key: aggregate, outbox: o, table: o != nil && aggregate == o.TableQueueKey}
	if aggregate == "" {
		q.key = name
	}
	if o != nil && !q.table {
		p.aggregates[o]++
	}
	p.queues[q.key] = q
	return q
}

// IsParked reports whether a row that the slot sends again is in the bucket already. The keys are compared too: after a failover
// or a restore, another row may have the same position. A row that was released or discarded counts too, because the caller skips the row
// on true. If either key is unknown, the name alone decides.
func (p *Parker) IsParked(r *inflight.Row) bool {
	if len(p.rows) == 0 || r.Pub.Position.Compare(p.resentUpTo) > 0 {
		return false
	}
	at := p.rows[bucket.NameOf(r)]
	if at == nil {
		return false
	}
	keyUnknown := at.Key == "" || r.Event.Key == nil
	return keyUnknown || at.Key == string(r.Event.Key)
}

// park writes a reserved row to the bucket, at the end of q, or of a new queue if q is nil. While rows of q are being published,
// the row waits in memory.
//
// park takes r over, and finishes it once the bucket has it. It does not check IsFull.
func (p *Parker) park(r *inflight.Row, q *parkedQueue, now time.Time) {
	p.refuseRequested(r, now)
	name := bucket.NameOf(r)
	switch at := p.rows[name]; {
	case at != nil && at.State.Unresolved(): // a command has requested a row that is parked already
		p.finishReserved(r)
		return
	case q == nil:
		q = p.newQueue(r.Outbox, queueKey(r), name)
	case q.releasing:
		q.waiting = append(q.waiting, r)
		return
	}

	if r.Unpublishable != nil {
		p.session.Log.Error("row parked: it cannot be published", "error", parking.Readable(r.Unpublishable.Error()),
			"table", r.Outbox.Table.Name, "id", string(r.Event.ID), "position", r.Pub.Position.String())
	}
	kept := &parkedRow{Row: p.describe(r, q), queue: q}
	// Writes in one lane are stored in order.
	lane := r.Pub.Aggregate
	if q.ofUnreadableTable() { // a marker needs no common lane: its barrier lets it be parked alone
		lane = r.Outbox.UnreadableAggregate
	}

	p.rows[name] = kept
	p.count++
	q.writing++
	r.Shed()
	p.write(p.session.ReserveBucketWrite(lane), kept.Row, now, func(seq uint64, now time.Time) {
		kept.Queue, kept.Revision = seq, seq
		p.finishReserved(r)
		q.writing--
		q.rows = slices.Insert(q.rows, q.placeFor(seq), kept)
		p.advanceQueue(q, now)
	})
}

// placeFor returns the index in q.rows for a row that the bucket has just stored at a sequence. That is the end, except behind a
// marker: those rows are written in the lanes of their aggregates, so their writes finish in any order.
func (q *parkedQueue) placeFor(seq uint64) int {
	at := len(q.rows)
	if !q.ofMarkers() || seq == 0 {
		return at
	}
	for at > 0 && q.rows[at-1].Queue > seq {
		at--
	}
	return at
}

// finishReserved tells the publisher that a reserved row is done, and frees it.
func (p *Parker) finishReserved(r *inflight.Row) {
	p.session.Publisher.MarkDone(&r.Pub)
	p.session.FinishRow(r)
}

// advanceQueue continues a queue when none of its rows is being released or discarded. If its first row may leave, it is released
// next. Otherwise the rows that waited in memory are parked behind the others. If the queue is empty it ends, and the waiting
// rows are published.
func (p *Parker) advanceQueue(q *parkedQueue, now time.Time) {
	p.shown = false
	switch {
	case q.busy > 0: // the last busy row calls this again
		return
	case len(q.rows) > 0 && p.mayLeave(q.rows[0]): // release the first row
		q.releasing = true
		q.blocked = false
		p.ready[q] = true
		return
	case q.writing > 0: // each finished write calls this again
		return
	case len(q.rows) > 0 && !q.releasing: // the rows stay, and none waits in memory
		return
	case len(q.rows) == 0:
		p.endQueue(q, now)
	}

	waiting := q.waiting
	q.waiting = nil
	q.releasing = false
	q.blocked = false
	for _, kept := range q.rows {
		if kept.Marker {
			p.recordResult(kept, "it waits for the earlier parked rows of its table")
		} else {
			p.recordResult(kept, fmt.Sprintf("it waits behind parked row %d", q.rows[0].Queue))
		}
	}

	for _, r := range waiting {
		next := p.queues[q.key] // q, or a queue that an earlier waiting row has begun
		if next == nil && q.table {
			next = p.ownQueue(r)
		}
		if next != nil || r.Unpublishable != nil || p.markerWaits(r) {
			p.park(r, next, now)
		} else {
			p.session.Publisher.Enqueue(&r.Pub, now)
		}
	}
}

// Refused parks a row that the stream or the client has refused permanently, and the rows behind it in its aggregate. They are parked even
// if IsFull. The caller has set refused.Unpublishable.
func (p *Parker) Refused(refused *inflight.Row, now time.Time) {
	for _, pub := range p.session.Publisher.Remove(&refused.Pub) {
		switch r := inflight.Of(pub); {
		case pub.Stream == p.res.Bucket: // a write to the bucket is sent again
			p.session.Publisher.Enqueue(pub, now)
		case r.Parked:
			p.session.Publisher.MarkDone(pub)
			p.parkAgain(r, now)
		default: // not behind rows of an unreadable table, which are later
			p.park(r, p.ownQueue(r), now)
		}
	}
}

// describe returns the bucket's entry for a row. It must be called before r is counted in q.writing, and before r.Shed.
func (p *Parker) describe(r *inflight.Row, q *parkedQueue) *parking.Row {
	entry := bucket.EntryOf(p.res.Config.Source.Name, r, time.Now())
	entry.Position = r.Pub.Position
	entry.Run = r.Event.Run
	entry.Late = event.LateParked
	entry.State = parking.Waiting
	entry.HasLeft = r.HasLeft()
	entry.Marker = r.IsMarker()
	entry.Content.CommittedAt = r.Event.CommittedAt
	if q.key != entry.Name {
		entry.Aggregate = q.key
	}
	if r.Pub.OutOfOrder || r.Event.Late == event.LateRepair { // later events of its aggregate may be stored
		entry.Late = r.Event.Late
	}

	// The first row of an unreadable table has the reason for all. A change behind a marker gets its reason when its turn comes.
	behind := len(q.rows)+q.writing > 0 && (q.ofMarkers() || errorpolicy.IsSchema(r.Unpublishable))
	if r.Unpublishable != nil && !behind {
		entry.State, entry.Reason = parking.Parked, r.Unpublishable.Error()
	}

	large := isOversize(r.Unpublishable)
	isChange := r.Outbox.Changes != nil
	if large && !isChange {
		// The values are left out, and a retry reads the row from its outbox.
		return entry
	}
	_, hasStray := errors.AsType[*stray.Error](r.Unpublishable)
	entry.Content.Columns, entry.Content.Values = r.Content()
	if isChange && (large || hasStray) {
		entry.Content.SetIncomplete(r.Unpublishable.Error())
	}
	return entry
}

// write stores the state of a row through r, which ReserveBucketWrite has returned. done is called with the stream sequence when the
// bucket has it. done runs in the loop. Large values are sent first, as parts in the same lane. write clears the values in state.Content.
func (p *Parker) write(r *inflight.Row, state *parking.Row, now time.Time, done func(seq uint64, now time.Time)) {
	conn := p.res.Conn
	var size int64
	if p.unstored == 0 {
		p.storedUpTo = p.session.Publisher.Highest(p.res.Bucket).Seq
	}
	for _, part := range state.Fill(&r.Pub.Msg, conn.PutSubject, conn.MaxEntry()) {
		put := p.session.ReserveBucketWrite(r.Pub.Aggregate)
		put.Pub.Msg = part
		size += bucket.SizeOf(&part)
		p.session.Send(put, now)
	}
	state.Content = parking.Content{CommittedAt: state.Content.CommittedAt} // the messages have the values now
	size += bucket.SizeOf(&r.Pub.Msg)
	p.unstored += size
	r.Stored = func(seq uint64, now time.Time) {
		p.unstored -= size
		p.room.Add(size)
		done(seq, now)
	}
	p.session.Send(r, now)
}

// Show updates metrics and health. It does nothing unless advanceQueue has run since the last call.
func (p *Parker) Show() {
	if p.shown {
		return
	}
	p.shown = true
	stats := instance.ParkedStats{}
	var unreadable []string
	for _, q := range p.queues {
		if q.ofUnreadableTable() && len(q.rows) > 0 {
			unreadable = append(unreadable, q.rows[0].Table)
		}
		for _, r := range q.rows {
			stats.Add(r.ParkedAt, r.State != parking.Parked)
		}
	}
	slices.Sort(unreadable)
	p.res.ShowParked(stats, problemText(stats, unreadable))
}

// problemText describes the parked rows for the health report. It is empty if there are none.
func problemText(p instance.ParkedStats, unreadable []string) string {
	switch {
	case p.Rows == 0:
		return ""
	case len(unreadable) > 0:
		return fmt.Sprintf("outboxes that cannot be read as configured: %v; their rows are parked: tidegate parked list", unreadable)
	}
	return slotmonitor.ParkedText(p.Rows, p.Rows-p.Parked) + ": tidegate parked list"
}

func isOversize(err error) bool {
	var (
		streamed *slot.TooLargeError
		change   *changes.TooLargeError
	)
	return errors.As(err, &streamed) || errors.As(err, &change)
}
