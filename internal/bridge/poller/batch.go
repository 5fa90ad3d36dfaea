package poller

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	// batchTimeout is the longest time that a batch may take. It ends before the server ends the batch's transaction.
	batchTimeout = 30 * time.Second
	// sendTime is how long a batch sends. Single messages to a distant stream can need more than batchTimeout.
	sendTime = batchTimeout / 3
	// idleTimeout is the time after which the server ends the transaction of an instance that is gone.
	idleTimeout = 60 * time.Second
	// grace is how long each step may take that saves the progress of a failed or stopped batch.
	grace = 2 * time.Second
	// minQuiet is how long no further message of an interrupted batch must have arrived before none is expected any more. The duplicate
	// window applies instead if it is longer.
	minQuiet = 2 * minLease
)

// batch holds the rows of one transaction.
type batch struct {
	*table
	rows  []*row
	items []inflight.Item // the same rows, for the Preparer
	read  map[int32]*unpublished
	more  bool // there may be more rows in these partitions

	// The following fields describe the search for messages of an interrupted batch. At the time lookedUp the stream ended at the
	// sequence readUpTo, and it was read up to there.
	lookedUp   time.Time
	readUpTo   uint64
	quietSince time.Time     // lookedUp of the first search, or of the last one that found more
	tail       *publish.Tail // what was found, nil if the stream was not read

	newest    map[aggregateName]*publish.Message // the last message that was found of each aggregate, or nil
	replacing map[int64]bool                     // by aggregate: see skipStored
}

func (b *batch) isFinished() bool {
	return !slices.ContainsFunc(b.rows, func(r *row) bool { return !r.finished })
}

// noteProgress tells the other pollers how far a batch has come.
func (b *batch) noteProgress() {
	if n := len(b.rows); n > 0 {
		b.floor.read(b.rows[n-1].orderValue, time.Now())
	}
	if b.more || !b.isFinished() || len(b.unkept) > 0 {
		b.behindSince.CompareAndSwap(nil, new(time.Now()))
	} else {
		b.behindSince.Store(nil)
	}
}

// row is an unpublished row of the table.
type row struct {
	*inflight.Row
	relation         int64 // the OID of its table or partition
	ctid             string
	xmin             int64
	part             int32        // its polling partition
	orderValue       int64        // see outboxsql.ColOrderValue
	secondOrderValue int64        // see outboxsql.ColSecondOrderValue
	rowIdentity      int64        // see outboxsql.ColRowIdentity
	aggregate        int64        // a hash of its aggregate, computed in SQL
	id               int64        // a hash of its id, computed in SQL
	parked           *parking.Row // its entry in the bucket, nil if there is none
	finished         bool         // its message is stored, or it was discarded
	begun            bool         // a copy of Pub.Begun, made when Row is freed
	requested        bool         // a command has requested it, so it is not parked

	// message and departure are the row's messages that an interrupted batch has stored, or nil. departure is the additional message of
	// a moved feature, for the place that it has left.
	message, departure *publish.Message
	removed            bool // its message was stored, and the stream has removed it
	reused             bool // another event has its id

	releasedAt uint64 // the bucket revision of the retry or discard that unblocked it, or 0

	digest  uint64 // see digestOf
	version int64  // a hash that changes with the row, if the statement computes one
	rank    int    // its number in a paged read: see outboxsql.SkipPages
	sum     int64  // the running sum of version in that read
}

type aggregateName struct{ typ, id string }

func (r *row) aggregateName() aggregateName {
	return aggregateName{string(r.Event.AggregateType), string(r.Event.AggregateID)}
}

func (r *row) hasAggregate() bool { return r.Event.AggregateType != nil && r.Event.AggregateID != nil }

// hasLeft reports whether the message for the row's previous place is stored.
func (r *row) hasLeft() bool {
	return r.begun || r.Row != nil && r.Pub.Begun || r.departure != nil || r.parked != nil && r.parked.HasLeft
}

// ownerOf returns the row of the table, or of a request, that a row was made for.
func ownerOf(in *inflight.Row) *row {
	r, ok := in.Owner.(*row)
	if !ok {
		panic("poller: row was not read from a table") // all rows but writes to the bucket are
	}
	return r
}

// publishBatch publishes the next rows of an outbox. It returns how many it has marked or deleted, and whether there may be
// more.
//
// Everything happens in one transaction: partitions are locked, their unpublished rows are read, published, and marked or deleted. The
// commit releases the locks. Acknowledged rows are marked even after an error or a stop, because a stream that removes consumed
// messages cannot show them later. The others are published by a later batch, unless the stream has them.
func (p *Poller) publishBatch(ctx context.Context, t *table) (n int, more bool, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, batchTimeout, errUnknownOutcome)
	defer cancel()
	t.releaseUnkept()
	blocked := p.parked.blocked(t)

	// 1. Lock partitions that have work, and read their rows.
	if err := p.begin(ctx, yieldSoon); err != nil {
		return 0, false, err
	}
	if locked, err := p.lockTable(ctx, t); !locked {
		return 0, false, err
	}
	if err := p.checkIndex(ctx, t); err != nil {
		return 0, false, err
	}
	most := min(batchPartitions, t.limit)
	parts, err := p.lockPartitions(ctx, t, blocked, most)
	if err != nil {
		return 0, false, err
	}
	if len(parts) > 0 {
		if _, err := p.getMapping(ctx, t); err != nil {
			return 0, false, err
		}
	}
	// Read which rows are parked only now: a poller that had the partitions locked until now may have parked some.
	released, err := p.readParked(ctx)
	if err != nil {
		return 0, false, err
	}
	b := &batch{table: t, read: map[int32]*unpublished{}, newest: map[aggregateName]*publish.Message{}, replacing: map[int64]bool{}}
	defer func() { p.free(b.rows) }()
	if len(parts) > 0 && t.agreed {
		p.shareRecords(t, parts)
		if err := p.fill(ctx, b, parts, p.parked.blocked(t)); err != nil {
			return 0, false, err
		}
	}
	// 2. Publish them, and wait for all acknowledgements.
	var failed error
	if len(b.rows) > 0 {
		failed = p.publish(ctx, b)
	}
	if lost := (*publish.LostError)(nil); errors.As(failed, &lost) && lost.To == 0 { // only the stream record knows the range
		if ranged := p.streams.byName[t.StreamName].check(ctx, t.Stream, false); publish.IsLoss(ranged) {
			failed = ranged
		}
	}
	if publish.IsLoss(failed) {
		return 0, false, failed
	}
	full := errors.Is(failed, errStreamFull)
	refused, timeIsUp := errors.Is(failed, errAtomicRefused), errors.Is(failed, errTimeIsUp)
	if refused {
		failed, t.refusedAt = nil, time.Now()
	} else if full || timeIsUp || failed == nil {
		failed = p.narrowRecords(ctx, b)
	}
	p.shareRecords(t, parts)
	if len(parts) > 0 && t.agreed {
		b.noteProgress()
	}
	// 3. Mark the rows that are stored.
	n, err = p.commit(ctx, b)
	if err = cmp.Or(failed, err); err != nil {
		return 0, false, err
	}
	if p.full.record(t, n, full); full { // read little more next time than the stream has taken
		t.limit = min(t.limit, 2*max(n, batchPartitions))
	}
	return n, refused || timeIsUp || released || b.more && len(b.rows) == 0 || n > 0 && !full && (len(parts) == most || b.more), nil
}

// outlast returns a context that ends grace after ctx does, or grace from now if ctx has already ended.
func outlast(ctx context.Context) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() { time.AfterFunc(grace, func() { cancel(context.Cause(ctx)) }) })
	return longer, func() {
		stop()
		cancel(nil)
	}
}

// commit marks or deletes the finished rows, ends the transaction, and returns their number.
func (p *Poller) commit(ctx context.Context, b *batch) (int, error) {
	longer, cancel := outlast(ctx)
	defer cancel()
	n, err := p.finish(longer, b)
	if err == nil || errors.Is(err, errUpdated) {
		_, failed := p.sql.Exec(longer, "commit")
		err = cmp.Or(failed, err)
	}
	if err != nil && longer.Err() != nil {
		err = fmt.Errorf("mark published rows: %w", ctx.Err())
	}
	return n, err
}

// fill reads the rows of the locked partitions.
func (p *Poller) fill(ctx context.Context, b *batch, parts []int32, blocked blockedRows) (err error) {
	if b.sql.ByID { // a batch record must have room for all ids
		b.limit = min(b.limit, max(len(parts), p.res.Conn.MaxPayload()/100))
	}
	b.rows, b.items = make([]*row, 0, b.lastRows), make([]inflight.Item, 0, b.lastRows)
	released := map[int64]uint64{} // by aggregate
	take := func(r *row) bool {
		if entry := p.parked.find(r); entry != nil {
			if entry.Late == event.LateRepair {
				r.Event.Late = entry.Late
			}
			r.releasedAt, released[entry.Hash] = entry.Revision, entry.Revision
		} else {
			r.releasedAt = released[r.aggregate]
		}
		r.digest = b.digestOf(r)
		r.Pub.Size = r.Memory()
		p.budget.Add(r.Pub.Size)
		b.rows, b.items = append(b.rows, r), append(b.items, inflight.Item{Row: r.Row})
		read := b.read[r.part]
		if read == nil {
			read = &unpublished{}
			b.read[r.part] = read
		}
		read.add(r)
		return !p.budget.Full()
	}
	if b.sql.Paged {
		b.more, err = p.readPaged(ctx, b.table, blocked, take)
	} else {
		err = p.readRows(ctx, b.table, parts, blocked, b.limit, take)
	}
	if err != nil {
		return err
	}
	b.lastRows = len(b.rows)
	full := p.budget.Full()
	cut := full || b.more || len(b.rows) == b.limit
	for _, read := range b.read {
		read.full = cut || !b.sql.Whole && len(read.orderValues) == b.limit/len(parts)
		b.more = b.more || read.full
	}
	if b.limit = min(2*b.limit, p.res.Config.Poll.Batch); full && len(b.rows) > 0 { // the rows are large: read no more next time than the memory allows
		b.limit = len(b.rows)
	}
	p.budget.AddInLoop(b.items)
	return nil
}

// publish publishes the rows of a batch, and parks those that cannot be published.
func (p *Poller) publish(ctx context.Context, b *batch) error {
	stream := p.streams.byName[b.StreamName]
	if err := stream.check(ctx, b.Stream, false); err != nil {
		return err
	}
	if err := p.findStored(ctx, b); err != nil {
		return err
	}
	p.batch = b
	defer func() { p.batch = nil }()
	sent := p.whileLocked(ctx, b.Stream, func(ctx context.Context) error { return p.sendRows(ctx, b) })
	released := p.release(ctx, b)
	if sent != nil && !endsEarly(sent) {
		return sent
	}
	if b.tail != nil && b.tail.Count > 0 {
		stream.acknowledged(b.tail.Mark())
	}
	return cmp.Or(stream.check(ctx, b.Stream, false), released, sent)
}

// release records which parked rows are stored. If that fails, they stay unpublished with the later rows of their aggregates, and
// the next batch finds them in the stream.
func (p *Poller) release(ctx context.Context, b *batch) error {
	isReleased := func(r *row) bool { return r.finished && r.parked != nil && r.parked.State != parking.Discarded }
	if !slices.ContainsFunc(b.rows, isReleased) {
		return nil
	}
	ctx, cancel := outlast(ctx)
	defer cancel()
	err := p.whileLocked(ctx, b.Stream, func(ctx context.Context) error { return p.recordReleased(ctx, b) })
	if err == nil {
		return nil
	}
	waiting := map[int64]bool{}
	for _, r := range b.rows {
		if isReleased(r) || waiting[r.aggregate] {
			waiting[r.aggregate], r.finished = true, false
		}
	}
	if errors.Is(err, errStreamFull) {
		return errorpolicy.FromNATS(fmt.Errorf("the bucket %s is full: %w", publish.ParkedBucket, errUnknownOutcome))
	}
	return err
}

// sendRows sends the rows of a batch, as many at a time as the memory allows.
func (p *Poller) sendRows(ctx context.Context, b *batch) error {
	clear(p.waiting)
	p.sendUntil = time.Now().Add(sendTime)
	defer func() { p.sendUntil = time.Time{} }()
	for begin := 0; begin < len(b.rows); {
		n, _ := p.preparer.ChunkSize(b.items[begin:]) // geometries may be large
		if err := p.enqueue(ctx, b, begin, begin+n); err != nil {
			return err
		}
		if begin += n; p.budget.Full() {
			if err := p.send(ctx); err != nil {
				return err
			}
			p.free(b.rows[:begin])
		}
	}
	return p.send(ctx)
}

// enqueue passes some rows of a batch to the publisher, and parks those that cannot be published.
func (p *Poller) enqueue(ctx context.Context, b *batch, from, to int) error {
	p.skipStored(b, b.rows[from:to])
	if err := p.preparer.Prepare(ctx, b.items[from:to]); err != nil {
		return err
	}
	if ctx.Err() != nil {
		return errorpolicy.FromNATS(context.Cause(ctx))
	}
	now := time.Now()
	for _, r := range b.rows[from:to] {
		r.parked = p.parked.find(r)
		r.Pub.Begun = r.Pub.First != nil && r.hasLeft()
		switch {
		case r.Pub.Done:
			r.finished = true
		case r.parked != nil && r.parked.State == parking.Discarded:
			p.res.Log.Info("row not published: it was discarded", "table", b.Table.Name, "id", string(r.Event.ID))
			r.finished = true
		case p.waiting[r.aggregate]:
		case r.Unpublishable != nil:
			p.waiting[r.aggregate] = true
			p.park(r, now)
		case b.holdUnkept(r, now):
			p.waiting[r.aggregate] = true
		default:
			p.publisher.Add(&r.Pub, now)
		}
	}
	return nil
}

// free releases the memory of rows. The publisher must be idle.
func (p *Poller) free(rows []*row) {
	for _, r := range rows {
		if r.Row == nil {
			continue
		}
		p.budget.Finish(r.Pub.Size)
		r.begun = r.Pub.Begun
		p.res.Pool.Put(r.Row)
		r.Row = nil
	}
}
