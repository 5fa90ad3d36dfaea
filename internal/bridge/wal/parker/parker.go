// Package parker parks rows that cannot be published (poison messages), so that other rows keep flowing. It takes the place of a
// dead letter queue for a source with a slot. Package parking defines how the rows are stored.
//
// These terms are used throughout:
//
//   - The bucket is the KV bucket in NATS that holds the rows. A row's entry there may be its only copy.
//   - A parked row cannot be published. A waiting row is in the bucket only because it must not overtake an earlier row. Both are
//     unresolved.
//   - A row is resolved once it is released (published from the bucket) or discarded (never to be published).
//   - A queue holds unresolved rows that must be published in order, usually those of one aggregate.
//   - A change is an insert, update or delete in a table of tables[]. A marker is an event about such a table as a whole, such as a
//     truncation.
//   - The loop is the session's main goroutine. It owns the Parker's state, and background jobs send their results to it.
//   - A row or a write is reserved if the publisher knows of it, but does not send it yet. No checkpoint passes it until it is done.
//   - A lane is a key for writes to the bucket. Writes with the same lane are stored in order.
//
// For example, row 2 of an aggregate is too large for its stream. Row 2 is parked, row 3 of that aggregate waits behind it, and other
// aggregates are published as usual. The operator raises the limit and retries row 2. Then rows 2 and 3 are released, in that order.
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

// Parker implements pipeline.Parker. Two rules keep a crash from losing a row:
//
//   - A row that is being parked stays reserved until the bucket has stored it. So after a crash, the slot sends it again.
//   - A row that is being released is published first, and recorded as released afterwards. So after a crash, the bucket still has it.
type Parker struct {
	session *pipeline.Session
	res     *instance.Resources
	// rows holds rows by their name in the bucket. It has every unresolved row. It also has the discarded rows, and the released rows
	// that the slot may send again, so that IsParked recognizes them.
	rows map[string]*parkedRow
	// resentUpTo is the highest outbox position among the rows that Load has put into rows. The slot sends a row only once in a session,
	// so a row beyond this position cannot be in the bucket when it arrives.
	resentUpTo event.Position
	// byKey holds the unresolved rows of outboxes whose keys no later row has used: see Arrived.
	byKey map[rowKey]*parkedRow
	// queues holds every queue by its key.
	queues map[string]*parkedQueue
	// ready holds the queues whose first row may be released now. startRelease takes them from here.
	ready map[*parkedQueue]bool
	// aggregates counts for each table how many of its aggregates have a queue. A marker of the table must wait until that is 0.
	aggregates map[*source.Outbox]int
	// count is the number of unresolved rows, including those that are being written to the bucket.
	count int
	// shown is set while metrics and health show the present number of parked rows, so that Show need not count them. advanceQueue clears
	// it, and Show sets it again.
	shown bool

	// fetching is set while a background job reads rows from the bucket to release them. Only one such job runs at a time.
	fetching bool
	// fetchAfter is the earliest time for the next read after a failed one. It applies both to reads of parked rows and to reads of the
	// rows that a command wants published.
	fetchAfter time.Time
	// finding is set while a background job searches for the features that rows lack. findAfter is the earliest time for the next.
	finding   bool
	findAfter time.Time
	requests
	space
}

// parkedQueue holds unresolved rows that must be published in order. Usually these are the rows of one aggregate. A whole table shares
// one queue in two cases: it is an outbox whose columns do not fit the configuration, so that the aggregates of its rows are unknown; or
// a marker of the table is parked.
type parkedQueue struct {
	// key is the queue's key in Parker.queues. It is the hash of the aggregate, or the outbox's TableQueueKey for a whole table. A row
	// whose aggregate is unknown has a queue of its own, with the row's name as its key.
	key string
	// outbox is the table of the queue's rows. It is nil if that table is no longer in the configuration.
	outbox *source.Outbox
	// table is set if the queue holds all unresolved rows of a table, and not only those of one aggregate.
	table bool
	// rows holds the queue's rows that the bucket has stored, in the order in which they were parked.
	rows []*parkedRow
	// writing counts the rows that are on their way into the queue: their entries are being written to the bucket, and they are not in
	// rows yet.
	writing int
	// releasing is true while rows of the queue are being published. New rows for the queue then wait in memory, and are not written to
	// the bucket. Otherwise a busy aggregate could add rows as fast as they are released, and never leave the bucket.
	releasing bool
	// busy counts the rows that are being released or discarded. advanceQueue leaves the queue alone until that is 0.
	busy int
	// blocked is set if a row that is being released turns out to be unpublishable. The rows behind it may have been read already. They
	// must stay parked too, or they would overtake it.
	blocked bool
	// moving counts the corrected rows that are on their way to the queue of another aggregate: see moveCorrected.
	moving int
	// waiting holds the rows that have arrived for this queue while releasing is set. They are only in memory, and stay reserved, so after
	// a crash the slot sends them again.
	waiting []*inflight.Row
}

type parkedRow struct {
	*parking.Row
	queue *parkedQueue
	// request is the request to retry or discard the row, or nil.
	request *activeRequest
	// busy is set while the row is being released or discarded, so that no other request takes it meanwhile.
	busy bool
	// stateWrite is the write that will store the row's new state in the bucket. It is reserved before the row is published, so no
	// checkpoint passes the row's message until that state is stored. After a crash in between, the next session therefore finds the
	// message, and does not publish the row a second time.
	stateWrite *inflight.Row
	// follows is set on a change if a command retries an earlier change of the same table row. This change is then retried too. tooLarge
	// is set once the current retry has found the change too large for a message. The retry then publishes the table row's present state
	// instead: see repair.go.
	follows, tooLarge bool
	// fault is why the current retry could not publish the parked values of an outbox row, or nil. The retry then reads the row from its
	// table: see correct.go. corrected is set if the values that are being published come from there.
	fault     error
	corrected bool
	// reused is set if this session has seen a later insert with the row's key. The bucket may not have that record yet: see Arrived.
	reused bool
}

// isRequested reports whether the row is being retried or discarded on request. The request may name this row, or an earlier change of
// the same table row.
func (p *parkedRow) isRequested() bool { return p.request != nil || p.follows }

// isCommanded reports whether a command has asked for the row's retry or discard. The Parker's own retries do not count.
func (p *parkedRow) isCommanded() bool { return p.request != nil && p.request.revision != 0 }

// fetcher reads rows in the background: parked ones from the bucket, and requested ones from their tables. It has no access to the Parker's
// state, so its methods may run outside the loop.
type fetcher struct{ res *instance.Resources }

// New returns the Parker of a session.
func New(s *pipeline.Session) pipeline.Parker { return newParker(s) }

func newParker(s *pipeline.Session) *Parker {
	return &Parker{
		session:    s,
		res:        s.Resources,
		rows:       map[string]*parkedRow{},
		byKey:      map[rowKey]*parkedRow{},
		queues:     map[string]*parkedQueue{},
		ready:      map[*parkedQueue]bool{},
		aggregates: map[*source.Outbox]int{},
		requests:   requests{spareSQL: make(chan source.LazySQL)},
	}
}

// MustWait reports whether a row must be parked although it could be published, because it would overtake a row in the bucket.
func (p *Parker) MustWait(r *inflight.Row) bool { return p.queueOf(r) != nil || p.markerWaits(r) }

// IsFull reports whether there is no room to park another row.
func (p *Parker) IsFull() bool {
	return p.count >= p.res.Config.Park.MaxRows || p.room.IsFull(p.unstored)
}

// Park writes a row to the bucket, because it cannot be published, or must wait behind one that cannot. The row must be reserved, so that
// no checkpoint passes it before the bucket has it.
func (p *Parker) Park(r *inflight.Row, now time.Time) { p.park(r, p.queueOf(r), now) }

// Step starts the background work that is due: releasing rows, carrying out requests of commands, and reading how full the bucket is.
// The loop calls it in each turn, and it does not wait.
func (p *Parker) Step(now time.Time) {
	p.startRelease(now)
	p.startRequest(now)
	p.startRefresh(now)
	p.startForget(now)
	p.startFinding(now)
}

// queueOf returns the queue in which r has to wait, or nil if there is none. A queue of r's whole table takes precedence over the queue
// of r's aggregate, because it holds the later rows, and r must not overtake those.
func (p *Parker) queueOf(r *inflight.Row) *parkedQueue {
	if len(p.queues) == 0 || r.Outbox == nil {
		return nil
	}
	if q := p.queues[r.Outbox.TableQueueKey]; q != nil {
		return q
	}
	return p.ownQueue(r)
}

// ownQueue returns the queue that r would begin if it were parked: that of its aggregate, or of its whole table if r is a marker. It
// is nil if that queue does not exist.
func (p *Parker) ownQueue(r *inflight.Row) *parkedQueue {
	return p.queues[queueKey(r)]
}

// newQueue creates the queue of an aggregate, or of a whole table if aggregate is o.TableQueueKey. An empty aggregate means that it is
// unknown. The queue then has the row's name as its key, so no other row waits behind that row. o is nil if the table is not configured.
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

// IsParked reports whether a row that the slot sends again after a restart is in the bucket already. The caller then skips the row. So a
// wrong true loses a row, and a wrong false may publish a row twice, or publish a discarded row. Released and discarded rows count too.
//
// A row from the slot is named by its outbox position. After a failover or a restore, another row may have that position, so the keys
// are compared too. For example, the bucket has the row with key 7 at some position, and the promoted server sends key 8 there. That row
// is not skipped. If either key is unknown, the name alone decides.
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

// park writes a reserved row to the bucket, at the end of q, or of a new queue if q is nil. If q is being released, the row waits in
// memory instead, and advanceQueue later publishes or parks it.
//
// The caller must not use r afterwards. r counts as done only when the bucket has stored it. park does not check IsFull.
func (p *Parker) park(r *inflight.Row, q *parkedQueue, now time.Time) {
	p.refuseRequested(r, now)
	name := bucket.NameOf(r)
	switch at := p.rows[name]; {
	case at != nil && at.State.Unresolved(): // a command has asked to publish a row that is in the bucket already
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
			"table", r.Outbox.Table.Name, "id", r.Event.ShortID(), "position", r.Pub.Position.String(), "hint", parking.Hint)
	}
	kept := &parkedRow{Row: p.describe(r, q), queue: q}
	// After a restart, rows are released in the order in which the bucket has stored them. So the rows of one queue are written in one
	// lane, which keeps them in order.
	lane := r.Pub.Aggregate
	// The rows of an unreadable outbox have no known aggregate, so they all share one lane. The queue of a marker needs no common lane,
	// because the session parks no other row of the table while a marker is being written.
	if q.ofUnreadableTable() {
		lane = r.Outbox.UnreadableAggregate
	}

	p.Arrived(r, now) // NATS may have refused an earlier row with its key since it was dispatched
	p.rows[name] = kept
	p.byKey[kept.rowKey()] = kept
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

// placeFor returns the index in q.rows for a row that the bucket has just stored at the stream sequence seq. Usually that is the end.
// But the changes behind a marker are written in different lanes, so their acknowledgements arrive in any order. They are sorted by seq,
// which is the order that the next session will load.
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

// insert adds a row that was parked earlier to q, behind the rows that precede it.
func (q *parkedQueue) insert(kept *parkedRow) {
	at := len(q.rows)
	for at > 0 && kept.Precedes(q.rows[at-1].Row) {
		at--
	}
	kept.queue = q
	q.rows = slices.Insert(q.rows, at, kept)
}

// finishReserved tells the publisher that a reserved row is done, so that a checkpoint may pass it. It then frees the row, which must
// not be used afterwards.
func (p *Parker) finishReserved(r *inflight.Row) {
	p.session.Publisher.MarkDone(&r.Pub)
	p.session.FinishRow(r)
}

// advanceQueue decides what happens next to a queue. Call it after each change of the queue. While a row of the queue is being released
// or discarded, it does nothing. Otherwise the first row decides:
//
//   - The first row may be published: the queue becomes ready for startRelease.
//   - The first row must stay: the rows that waited in memory are parked behind it, and retries of later rows are refused.
//   - There is no row, and none is being written: the queue ends. The rows that waited in memory are published in order, unless they
//     have another reason to be parked.
func (p *Parker) advanceQueue(q *parkedQueue, now time.Time) {
	p.shown = false
	switch {
	case q.busy > 0: // clearBusy calls this again when a row is finished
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
		next := p.queues[q.key] // q if it still exists, or a new queue that an earlier row of this loop has begun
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

// Refused parks a row that the stream or the NATS client has refused permanently, for example because it is too large. Later rows of its
// aggregate that the publisher holds are parked too, so that they do not overtake it. They are parked even if IsFull, because they
// cannot be handed back to the slot. The caller has set refused.Unpublishable.
func (p *Parker) Refused(refused *inflight.Row, now time.Time) {
	for _, pub := range p.session.Publisher.Remove(&refused.Pub) {
		switch r := inflight.Of(pub); {
		case pub.Stream == p.res.Bucket: // a write to the bucket is sent again
			p.session.Publisher.Enqueue(pub, now)
		case r.Parked:
			p.session.Publisher.MarkDone(pub)
			p.parkAgain(r, now)
		default: // use its aggregate's queue: one of the whole table holds only later rows
			p.park(r, p.ownQueue(r), now)
		}
	}
}

// describe returns the bucket's entry for a row that is being parked in q. Call it before r is counted in q.writing, because it checks
// whether r is the queue's first row. Also call it before r.Shed, which drops the values that it copies.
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
	if r.Pub.OutOfOrder || r.Event.Late == event.LateRepair {
		// The row was out of order before it was parked, as a repair is. Later events of its aggregate may be stored already. So it keeps
		// the value of its header Tidegate-Late, which tells consumers that.
		entry.Late = r.Event.Late
	}

	// In the queue of a whole table, a row behind the first is stored as waiting, even if it has an error. In an outbox that does not
	// fit the configuration, all rows have the first row's error, and one retry should release them all. A change behind a marker is
	// tried when the marker has left, and gets its reason then.
	behind := len(q.rows)+q.writing > 0 && (q.ofMarkers() || errorpolicy.IsSchema(r.Unpublishable))
	if r.Unpublishable != nil && !behind {
		entry.State, entry.Reason = parking.Parked, r.Unpublishable.Error()
	}

	large := isOversize(r.Unpublishable)
	isChange := r.Outbox.Changes != nil
	if large && !isChange {
		// The outbox row is too large to be read, so its entry has no values. A retry reads the row from its outbox.
		return entry
	}
	_, hasStray := errors.AsType[*stray.Error](r.Unpublishable)
	entry.Content.Columns, entry.Content.Values = r.Content()
	if isChange && (large || hasStray) {
		entry.Content.SetIncomplete(r.Unpublishable.Error())
	}
	return entry
}

// write stores state as a row's entry in the bucket. r is the write that ReserveBucketWrite has returned. When the bucket has stored the
// entry, the loop calls done with the entry's stream sequence.
//
// Values that are too large for one message are stored first, as separate parts in the same lane. So no entry refers to a part that is
// not stored yet. write clears the values in state.Content, to free their memory.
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

// Show reports the number and the age of the parked rows to metrics and health. It does nothing unless a queue may have changed since
// the last call.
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
