package poller

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// parkedRows holds the source's rows in the bucket of parked rows, by name, except released ones. A parked row stays
// unpublished in its table. Later rows of its aggregate wait there too, and have no entry in the bucket. With polling, the
// states mean:
//
//   - Parked: the row cannot be published;
//   - Waiting: an operator has requested a retry (with a slot: the row waits behind a parked one);
//   - Discarded: the next batch marks or deletes the row without publishing it.
type parkedRows struct {
	rows map[string]*parking.Row
	// seen is the revision up to which the bucket was read.
	seen uint64

	// settledAt is when parking.Settled was last read.
	settledAt time.Time
	// readAt is when changes were last read.
	readAt time.Time
}

// idleParkedEvery is how often a poller looks for parked rows while it knows none, and has nothing to publish.
const idleParkedEvery = 3 * time.Second

// isDue reports whether changes are to be read even by a poll that has found no rows.
func (p *parkedRows) isDue() bool { return len(p.rows) > 0 || time.Since(p.readAt) >= idleParkedEvery }

// loadParked replaces w.parked with the source's rows in the bucket. readParked keeps them up to date afterwards.
func (w *worker) loadParked(ctx context.Context) error {
	settled, err := parking.ReadSettled(ctx, w.res.Conn, w.res.Config.Source.Name)
	if err != nil {
		return err
	}
	w.parked = parkedRows{rows: map[string]*parking.Row{}, seen: settled.Upto}
	for e, err := range w.res.Bucket.ReadKeys(ctx, parking.Rows(w.res.Config.Source.Name)) {
		if err != nil {
			return err
		}
		r, err := parking.Decode(w.res.Config.Source.Name, e)
		if err != nil {
			return err
		}
		if r != nil && !settled.IsRevived(r) {
			if err := r.CheckState(); err != nil {
				return err
			}
			w.parked.seen = max(w.parked.seen, e.Seq)
			w.parked.add(r)
		}
	}
	return nil
}

// readParked applies to w.parked what any instance has changed since the last read. It reports whether rows that waited may be published now, and
// then resets the floors. Each release is reported only once.
func (w *worker) readParked(ctx context.Context) (released bool, err error) {
	w.parked.readAt = time.Now()
	var settled *parking.Settled
	if len(w.parked.rows) > 0 && time.Since(w.parked.settledAt) > settledEvery {
		if settled, err = parking.ReadSettled(ctx, w.res.Conn, w.res.Config.Source.Name); err != nil {
			return false, errorpolicy.FromNATS(err)
		}
		w.parked.settledAt = time.Now()
	}
	if released, err = w.readChanges(ctx); err == nil && settled != nil {
		known := len(w.parked.rows)
		// A row may have been discarded and forgotten since the last call. Only parking.Settled shows that.
		maps.DeleteFunc(w.parked.rows, func(_ string, r *parking.Row) bool { return settled.IsRevived(r) })
		released = released || len(w.parked.rows) < known
	}
	if released {
		for _, t := range w.tables {
			t.floor.reset()
		}
	}
	return released, err
}

// settledEvery is how often a poller looks for rows that were removed from the bucket.
const settledEvery = time.Second

// readChanges reads the rows that were written since the last call. It reports whether any is no longer parked.
func (w *worker) readChanges(ctx context.Context) (released bool, err error) {
	for {
		e, err := w.res.Conn.Next(ctx, parking.Rows(w.res.Config.Source.Name), w.parked.seen)
		if err != nil || e == nil {
			return released, errorpolicy.FromNATS(err)
		}
		r, err := parking.Decode(w.res.Config.Source.Name, e)
		if err != nil {
			return released, err
		}
		if r == nil {
			w.parked.seen = e.Seq
			continue
		}
		if err := r.CheckState(); err != nil {
			return released, err
		}
		w.parked.seen = r.Revision
		released = w.parked.add(r) || released
	}
}

// add records the state of a row, unless a later one is known. It reports whether rows of the table may have become publishable.
func (p *parkedRows) add(r *parking.Row) (released bool) {
	before := p.rows[r.Name]
	if before != nil && before.Revision >= r.Revision {
		return false
	}
	if r.State == parking.Released {
		delete(p.rows, r.Name)
	} else {
		p.rows[r.Name] = r
	}
	return before != nil && before.State == parking.Parked && r.State != parking.Parked
}

// blockedRows holds the aggregates of a table whose rows must wait, each with the order value from which they must. If rows are
// recognized by id, that value is the lowest, so the whole aggregate waits.
type blockedRows struct {
	// from holds that order value by the hash of the aggregate.
	from map[int64]int64
	// aggregates and orderValues hold the keys and values of from, as arguments for SQL.
	aggregates, orderValues []int64
	// retried holds the ids of the rows that are being retried.
	retried []string
}

func (b blockedRows) has(r *row) bool {
	orderValue, blocked := b.from[r.aggregate]
	return blocked && r.orderValue >= orderValue
}

// blocked returns the rows of a table that are parked or have no consumer, with those that wait behind them.
func (p *parkedRows) blocked(t *table) blockedRows {
	first := map[int64]int64{}
	b := blockedRows{from: first, aggregates: []int64{}, orderValues: []int64{}} // nil would be NULL
	for aggregate, r := range t.unkept {
		first[aggregate] = r.orderValue
	}
	for _, r := range p.rows {
		if r.State == parking.Waiting && r.Table == t.Table.Name {
			b.retried = append(b.retried, event.KeyID(r.Key))
		}
		if r.State != parking.Parked || r.Table != t.Table.Name {
			continue
		}
		if orderValue, known := first[r.Hash]; !known || r.RowIdentity < orderValue {
			first[r.Hash] = r.RowIdentity
		}
	}
	for aggregate := range first {
		if t.sql.ByID {
			first[aggregate] = lowest
		}
		b.aggregates, b.orderValues = append(b.aggregates, aggregate), append(b.orderValues, first[aggregate])
	}
	return b
}

// isParked reports whether a row of a table with this order value is parked.
func (p *parkedRows) isParked(t *table, orderValue int64) bool {
	for _, r := range p.rows {
		if r.State == parking.Parked && r.RowIdentity == orderValue && r.Table == t.Table.Name {
			return true
		}
	}
	return false
}

// find returns the bucket's entry for a row, nil if it has none. The entry of a discarded row does not apply to a new row with the
// same id, which has another row identity. An entry that was written while the source used a slot has neither Hash nor RowIdentity,
// and applies to every row with the id.
func (p *parkedRows) find(r *row) *parking.Row {
	if len(p.rows) == 0 {
		return nil
	}
	entry := p.rows[bucket.NameOf(r.Row)]
	if entry != nil && isDiscardOfAnother(entry, r) {
		return nil
	}
	return entry
}

// isDiscardOfAnother reports whether an entry with the name of r belongs to an earlier row, which was discarded.
func isDiscardOfAnother(entry *parking.Row, r *row) bool {
	return entry.State == parking.Discarded && entry.Hash != 0 && entry.RowIdentity != r.rowIdentity
}

// park writes a row that cannot be published to the bucket. The entry also blocks earlier rows of the aggregate that have the same
// order value, or all earlier rows if rows are recognized by id. So if the batch has such a row, park does nothing: a later batch
// parks r, after that row is marked. It does nothing either for a new entry if the bucket is full. The write is only queued: see write. w.batch
// and r.Unpublishable must be set.
func (w *worker) park(r *row, now time.Time) {
	first := slices.IndexFunc(w.batch.rows, func(o *row) bool {
		return o.aggregate == r.aggregate && (o.orderValue == r.orderValue || w.batch.sql.ByID)
	})
	if first >= 0 && w.batch.rows[first] != r {
		return
	}
	if r.parked == nil && w.room.IsFull(0) && w.isFull() { // the row stays in its table
		return
	}
	log := w.res.Log.With("error", parking.Readable(r.Unpublishable.Error()), "table", r.Outbox.Table.Name, "id", string(r.Event.ID))
	entry := bucket.EntryOf(w.res.Config.Source.Name, r.Row, now)
	entry.State, entry.Reason = parking.Parked, r.Unpublishable.Error()
	entry.Aggregate = parking.AggregateOf(r.Pub.Aggregate)
	entry.Hash = r.aggregate
	entry.RowIdentity = r.rowIdentity
	if w.batch.sql.Paged && (!r.hasAggregate() || r.Event.Late != "") { // later rows of its aggregate will not wait for it, or have overtaken it
		entry.Late = event.LateRepair
	}
	entry.HasLeft = r.hasLeft()
	if r.parked == nil {
		log.Error("row parked: it cannot be published")
	} else {
		log.Error("retry failed: the row stays parked")
		entry.Queue, entry.ParkedAt = r.parked.Queue, r.parked.ParkedAt
	}
	entry.Content.Columns, entry.Content.Values = r.Content()
	w.write(entry, now)
}

// write writes the state of a parked row through the publisher, so send waits until it is stored. w.parked gets the entry only then, so the
// caller must not change it any more.
func (w *worker) write(entry *parking.Row, now time.Time) {
	put := w.res.Pool.Get()
	w.fillEntry(entry, &put.Pub.Msg)
	put.Pub.Stream = w.res.Bucket
	put.Pub.OutOfOrder = true
	put.Pub.Varies = true
	put.Pub.Aggregate = append(put.Pub.Aggregate[:0], entry.Name...)
	put.Stored = func(seq uint64, _ time.Time) {
		entry.Revision, entry.Content = seq, parking.Content{}
		if entry.Queue == 0 {
			entry.Queue = seq
		}
		w.parked.add(entry)
	}
	w.publisher.Add(&put.Pub, now)
}

// fillEntry turns m into the message that writes a parked row. Values that do not fit into it, or into the bucket, are left out: the
// row is still in its table. They are then removed from entry too. It counts m against the room in the bucket.
func (w *worker) fillEntry(entry *parking.Row, m *event.Message) {
	parts := entry.Fill(m, w.res.Conn.PutSubject, w.res.Conn.MaxEntry())
	tooLarge := parts != nil
	hasValues := entry.Parts == 0
	if tooLarge || (hasValues && w.room.IsScarce(m)) {
		entry.Parts, entry.Content = 0, parking.Content{}
		entry.Fill(m, w.res.Conn.PutSubject, w.res.Conn.MaxPayload())
	}
	w.room.Add(bucket.SizeOf(m))
}

// recordReleased records that parked rows which were to be published again are stored. It happens before the rows are marked: if the
// batch is interrupted in between, the stream shows that they are stored.
func (w *worker) recordReleased(ctx context.Context, b *batch) error {
	for _, r := range b.rows {
		if r.parked != nil && r.parked.State != parking.Discarded && r.finished {
			released := *r.parked
			released.State = parking.Released
			w.write(&released, time.Now())
		}
	}
	return w.send(ctx)
}

// retries reports whether a parked row is to be published again.
func (p *parkedRows) retries() bool {
	for _, r := range p.rows {
		if r.State == parking.Waiting {
			return true
		}
	}
	return false
}

// isFull reports whether park.max_rows or the bucket's size is reached. No batch is published then until rows are retried,
// discarded or forgotten.
func (w *worker) isFull() bool {
	rows := 0
	for _, r := range w.parked.rows {
		if r.State == parking.Parked {
			rows++
		}
	}
	if rows >= w.res.Config.Park.MaxRows {
		return true
	}
	return rows > 0 && w.room.IsFull(0)
}

// showParked updates metrics and health.
func (c *chores) showParked() {
	stats := instance.ParkedStats{}
	for _, r := range c.parked.rows {
		if r.State.Unresolved() {
			stats.Add(r.ParkedAt, false)
		}
	}
	why := ""
	if stats.Rows > 0 {
		why = "rows are parked, and later rows of their aggregates wait in the table: tidegate parked list"
	}
	c.res.ShowParked(stats, why)
	c.res.ShowParkingFull(c.isFull())
}
