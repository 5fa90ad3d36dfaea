package parker

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	// One batch of parked rows has at most releaseRows rows. Reading also stops once it has taken bucket.ReadBytes or releaseTime, and
	// the rows read so far are published. Without releaseTime, a slow link would run into fetchTimeout in every attempt, and no row
	// would ever be released.
	releaseRows  = 256
	releaseTime  = time.Second
	fetchTimeout = 30 * time.Second
	// loadBytes limits the total size of the entries that are requested from NATS at the same time. It is well below 64 MiB, the backlog
	// at which a server disconnects a client as too slow.
	loadBytes = 24 << 20
)

// fetched is one row of a batch that is read from the bucket in order to be released.
type fetched struct {
	kept *parkedRow
	row  *inflight.Row
	// err is the reason why the row cannot be published. If both err and row are nil, fetch has stopped before this row.
	err error

	// requested is set if a command has asked for the row's retry. Only then may a change that is too large be replaced by the present
	// state of its table row: see repair.
	requested bool
	// tooLarge is set if this retry has already found the change too large for a message, so that fetch reads the present state of its
	// table row instead. It is a copy of parkedRow.tooLarge, because fetch runs outside the loop, and must not read the original.
	tooLarge bool
	// fault is a copy of parkedRow.fault, and commanded is the result of its isCommanded.
	fault     error
	commanded bool
	// correctedAt is set if the values of an outbox row come from its table. It is the end of the WAL at that time, and otherwise 0.
	correctedAt decoder.LSN
	// together is set if the row's entry may be requested from the bucket in parallel with those before it: see load.
	together bool
	loaded   *parking.Row
	// readAt is set if a repair has read the row's present state from its table. It is the end of the WAL at that time, and otherwise 0. It
	// is saved in the checkpoint before the row is published, so that a later start notices if a failover has lost that state.
	readAt decoder.LSN
}

// startRelease begins to release rows: those whose retry was requested, and those that only waited behind another row. It reads one
// batch from the bucket in the background. The loop then passes that batch to release, which publishes it.
func (p *Parker) startRelease(now time.Time) {
	if len(p.ready) == 0 || p.fetching {
		return
	}
	if now.Before(p.fetchAfter) || !p.res.Link.State().Up {
		return
	}

	batch := p.takeBatch(now)
	if len(batch) == 0 {
		return
	}

	p.fetching = true
	p.session.Spawn(func(ctx context.Context) {
		bounded, cancel := context.WithTimeout(ctx, fetchTimeout)
		defer cancel()
		err := fetcher{p.res}.fetch(bounded, batch)
		if err == nil {
			p.awaitSlot(ctx, batch)
		}
		last := slices.MaxFunc(batch, func(a, b *fetched) int { return cmp.Compare(a.readAt, b.readAt) })
		if err == nil && last.readAt != 0 {
			err = p.session.SaveTableRead(ctx, last.readAt)
		}
		p.session.Post(ctx, func(now time.Time) error {
			p.fetching = false
			return p.release(batch, err, now)
		})
	})
}

// takeBatch returns the next rows to release, and marks them as busy.
//
// A queue is taken out of p.ready even if it is passed over because it has unfinished writes or busy rows. When those finish,
// advanceQueue puts it back.
func (p *Parker) takeBatch(now time.Time) []*fetched {
	var batch []*fetched
	for q := range p.ready {
		if len(batch) >= releaseRows {
			break
		}
		// Rows that wait in memory for the queue of their aggregate may be older than the rows of this queue, which came after the table
		// became unreadable. So this queue waits until there are none.
		if q.ofUnreadableTable() && p.hasWaitingRows() {
			continue
		}
		if p.awaitsRegroup(q) {
			continue
		}
		delete(p.ready, q)
		if q.busy+q.writing > 0 {
			continue
		}
		for _, kept := range q.rows {
			if !p.mayLeave(kept) || len(batch) >= releaseRows {
				break
			}
			p.setBusy(kept)
			// Very many rows may wait behind a marker, for example after a table was truncated and filled again. So these are read in
			// parallel. Shortly after a failed read they are read one by one, because the link may be too slow for more.
			together := q.ofMarkers() && kept.Parts == 0 && now.Sub(p.fetchAfter) > fetchTimeout
			batch = append(batch, &fetched{
				kept: kept, requested: kept.isRequested(), commanded: kept.isCommanded(), tooLarge: kept.tooLarge, fault: kept.fault, together: together,
			})
			if kept.Marker {
				break
			}
		}
	}
	return batch
}

// awaitsRegroup reports whether the release of an aggregate's queue q must wait, because an earlier row of that aggregate may still be
// in the queue of the whole table.
//
// For example, rows 4 and 5 of one aggregate are being released from their table's queue. Row 5 cannot be published, and moves to q,
// while the message of row 4 is not stored yet. If row 5 were retried at once, it could overtake row 4.
func (p *Parker) awaitsRegroup(q *parkedQueue) bool {
	if q.table || q.outbox == nil {
		return false
	}
	if len(q.rows) == 0 || len(q.waiting) > 0 {
		return false
	}
	whole := p.queues[q.outbox.TableQueueKey]
	if whole == nil || len(whole.rows) == 0 {
		return false
	}
	leaving := whole.releasing || whole.busy > 0
	hasEarlierRow := whole.rows[0].Queue < q.rows[len(q.rows)-1].Queue
	return leaving && hasEarlierRow
}

// hasWaitingRows reports whether new rows of any aggregate wait in memory, because the parked rows before them are being released. The
// queue of an unreadable outbox must not be released meanwhile, or its rows could overtake them.
func (p *Parker) hasWaitingRows() bool {
	for _, q := range p.queues {
		if !q.table && len(q.waiting) > 0 {
			return true
		}
	}
	return false
}

// setBusy records that a row is being released or discarded. Its queue does not advance until clearBusy is called for the row.
func (p *Parker) setBusy(kept *parkedRow) {
	kept.busy = true
	kept.queue.busy++
}

func (p *Parker) clearBusy(kept *parkedRow, now time.Time) {
	kept.busy = false
	kept.queue.busy--
	p.advanceQueue(kept.queue, now)
}

// fetch reads the content of a batch from the bucket, and builds the rows to publish. It stops after bucket.ReadBytes or releaseTime,
// and leaves the remaining items unread. If a single row cannot be published, the reason goes to that item's err. A returned error, such
// as a failed request, concerns the whole batch.
//
// fetch runs outside the loop, and yet writes kept.Content. That is safe, because the loop does not use the content of busy rows.
func (f fetcher) fetch(ctx context.Context, batch []*fetched) error {
	reader := bucket.NewReader(f.res)
	defer reader.SQL.Close(ctx)
	size, began := 0, time.Now()
	for i, item := range batch {
		if size > bucket.ReadBytes || time.Since(began) > releaseTime {
			return nil
		}
		if item.loaded == nil {
			if err := f.load(ctx, batch[i:]); err != nil {
				return errorpolicy.FromNATS(err)
			}
		}
		if item.loaded == nil {
			return errorpolicy.FromNATS(&publish.LostError{
				Stream: f.res.Bucket.Name, From: item.kept.Revision, To: item.kept.Revision, Reason: "parked row " + item.kept.Name + " was removed",
			})
		}

		item.kept.Content, item.loaded = item.loaded.Content, nil
		item.row, item.err = reader.Parked(ctx, item.kept.Row)
		if item.err != nil && !bucket.IsUnpublishable(item.err) {
			return item.err
		}
		if err := f.correct(ctx, reader, item); err != nil {
			return err
		}
		incomplete := item.kept.Content.Incomplete()
		if item.kept.Parts > 0 { // the bucket keeps the values in separate parts, so a later write of the entry need not repeat them
			item.kept.Content = parking.Content{CommittedAt: item.kept.Content.CommittedAt}
		}

		if item.row != nil && (incomplete != "" || item.tooLarge) {
			size += changes.Memory(item.kept.Content.Values)
			f.repair(ctx, &reader.SQL, item, incomplete)
		}
		if item.row != nil {
			size += item.row.Event.Size()
		}
	}
	return nil
}

// load reads the bucket's entry of batch[0] into its field loaded. In parallel, it reads the following items that have together set, up
// to loadBytes. loaded stays nil if the bucket has no entry for the row.
func (f fetcher) load(ctx context.Context, batch []*fetched) error {
	var reads errgroup.Group
	for i, item := range batch {
		if i > 0 && (!item.together || i*f.res.Conn.MaxEntry() >= loadBytes) {
			break
		}
		reads.Go(func() (err error) {
			item.loaded, err = parking.LoadWithin(ctx, f.res.Conn, item.kept.Source, item.kept.Name, f.longestValue(item.kept.Table))
			return err
		})
	}
	return reads.Wait()
}

// release publishes the rows of a batch that fetch has read. A row that still cannot be published stays parked. A row that fetch did not
// reach is read again later. A row that the filter outboxes[].only excludes is discarded: the filter may have changed since it was
// parked.
//
// err is the error of fetch. If it is fatal, release returns it, which ends the session. After any other error nothing is published, and
// the whole batch is read again after a pause.
func (p *Parker) release(batch []*fetched, err error, now time.Time) error {
	if err != nil {
		if errorpolicy.Fatal(err) != nil {
			return err
		}
		p.session.Log.Warn("cannot read parked rows; retrying", "error", err)
		p.fetchAfter = now.Add(time.Second)
	}

	sent := 0
	for _, f := range batch {
		unread := f.row == nil && f.err == nil
		if err != nil || unread {
			p.clearBusy(f.kept, now)
			continue
		}

		f.kept.stateWrite = p.session.ReserveBucketWrite([]byte(f.kept.Name))
		if errors.Is(f.err, bucket.ErrExcluded) {
			p.session.Log.Warn("parked row discarded: outboxes[].only excludes it", "table", f.kept.Table, "id", f.kept.ID)
			p.res.Metrics.Filtered.Inc()
			f.kept.Reason = f.err.Error()
			p.resolve(f.kept, parking.Discarded, now)
			continue
		}
		if f.err != nil {
			p.cancelRelease(f.kept, f.err, now)
			continue
		}

		sent++
		r := f.row
		r.Owner, r.Parked = f.kept, true
		f.kept.corrected = f.correctedAt != 0
		if f.kept.corrected {
			f.refuse(p.checkCorrected(f))
		}
		p.session.PublishOutOfOrder(r)
	}
	if sent > 0 {
		p.session.Log.Info("publishing parked rows", "rows", sent)
	}
	return nil
}

// TakeOutOfOrder publishes or parks a row that does not come from the slot, once its message is built. The row comes from the bucket, or
// a command has asked to publish it from its table. A command's row is parked like any other if it cannot be published, or if it would
// overtake a row in the bucket. If Pub.Done is set, the stream has the row's message already, and the row is not sent again.
func (p *Parker) TakeOutOfOrder(r *inflight.Row, now time.Time) {
	// A moved feature has two messages, and the first is for its previous place. If that one was stored before the row was parked, it is
	// not sent again, even if a repair has built it anew: it would have the same message id.
	if kept, parked := r.Owner.(*parkedRow); parked && kept.HasLeft {
		r.Pub.Begun = r.Pub.First != nil
	}
	if r.Parked && !r.Pub.Done && p.parkAgain(r, now) {
		return
	}
	switch {
	case r.Pub.Done:
		p.Stored(r, now)
	case !r.Parked && (r.Unpublishable != nil || p.MustWait(r)):
		p.session.Publisher.Reserve(&r.Pub)
		p.Park(r, now)
	default:
		p.session.Publisher.Add(&r.Pub, now)
	}
}

// Stored records that the stream has stored a row from TakeOutOfOrder. A row from the bucket is then recorded as released. A row that a
// command has asked for counts towards that command's answer. r goes back to the pool, and must not be used afterwards.
func (p *Parker) Stored(r *inflight.Row, now time.Time) {
	owner := r.Owner
	p.session.FinishRow(r)
	switch owner := owner.(type) {
	case *parkedRow:
		p.resolve(owner, parking.Released, now)
	case *requestedRow:
		p.publishedOne(owner.activeRequest, now)
	}
}

// resolve begins to record that a row is released or discarded: it writes the row's entry with that state. finishResolve does the rest,
// once the bucket has stored the entry.
//
// In between, the row has its new State, so no other request can take it. But it is busy, and stays in its queue, so later rows of its
// aggregate keep waiting. Otherwise a crash could bring a discarded row back as parked, after later rows were published.
func (p *Parker) resolve(kept *parkedRow, as parking.State, now time.Time) {
	if kept.stateWrite == nil { // a row that comes from release is busy already, and has its write
		p.setBusy(kept)
		kept.stateWrite = p.session.ReserveBucketWrite([]byte(kept.Name))
	}

	kept.State = as
	kept.Content = parking.Content{CommittedAt: kept.Content.CommittedAt} // drop the values, which the entry of a resolved row does not need
	p.write(kept.stateWrite, kept.Row, now, func(_ uint64, now time.Time) { p.finishResolve(kept, now) })
}

// finishResolve takes a row out of its queue, now that the bucket has it as released or discarded.
func (p *Parker) finishResolve(kept *parkedRow, now time.Time) {
	// 1. Remove the row. p.rows keeps a discarded row, and a released one that the slot may still send, so that IsParked skips them.
	p.remove(kept)
	p.count--
	if p.byKey[kept.rowKey()] == kept {
		delete(p.byKey, kept.rowKey())
	}
	mayBeResent := kept.Position.Compare(p.resentUpTo) <= 0
	if kept.State == parking.Released && !mayBeResent {
		delete(p.rows, kept.Name)
	}

	// 2. Report the result. A retry that ends in a discard has failed: outboxes[].only excludes the row.
	refused := ""
	if kept.State == parking.Discarded {
		p.discarded(kept.Row)
		if kept.request != nil && kept.request.Action == parking.Retry {
			refused = kept.Reason
		}
	}
	p.recordResult(kept, refused)

	// 3. Let the queue go on. This comes last, because the queue's first row decides what happens next, and that must not be this row.
	p.clearBusy(kept, now)
}

// remove takes a row out of the list of its queue. It changes neither p.rows nor the bucket.
func (p *Parker) remove(kept *parkedRow) {
	q := kept.queue
	at := slices.Index(q.rows, kept)
	q.rows = slices.Delete(q.rows, at, at+1)
}

// parkAgain decides whether a row that is being released must stay in the bucket after all. It stays if it still cannot be published, or
// if it would overtake a row that stays. For example, rows 2 and 3 of one aggregate are read together, and row 2 is still too large.
// Then row 3 stays too, although nothing is wrong with it.
//
// If the result is false, nothing has changed, and the caller publishes r. If it is true, r is back in the pool, and the row's
// stateWrite was sent or cancelled. r must come from release, so that its Owner is a busy parkedRow with a stateWrite.
func (p *Parker) parkAgain(r *inflight.Row, now time.Time) bool {
	kept, _ := r.Owner.(*parkedRow)
	why := r.Unpublishable
	own := p.ownQueue(r)
	hasLeft := why != nil && r.HasLeft()
	if hasLeft { // record that its first message is stored, so that the next retry does not repeat it
		kept.Content.Columns, kept.Content.Values = r.Content()
		kept.Late, kept.HasLeft = r.Event.Late, true
	}

	switch q := kept.queue; {
	case kept.needsRepair(r): // too large: the next read replaces it by the table row's present state, and later rows wait
		kept.tooLarge = true
		p.readAgain(kept, hasLeft, now)
	case kept.needsCorrection(r):
		kept.fault = why
		p.readAgain(kept, hasLeft, now)
	case kept.hasNewAggregate(r):
		p.moveCorrected(kept, r, now)
	case q.moving > 0: // it must not be stored while the bucket still has an earlier row in its queue
		p.readAgain(kept, hasLeft, now)
	case !instance.IsRefusedLookup(why) && kept.mustRegroup(own, why != nil): // a refusal is no fault of this row
		p.regroup(kept, r, now)
	case q.table && q.blocked: // an earlier row of the table's queue stays, so this one does too, with its entry unchanged
		p.cancelRelease(kept, nil, now)
	case q.blocked || why != nil:
		p.cancelRelease(kept, why, now)
	default:
		return false
	}
	p.session.FinishRow(r)
	return true
}

// readAgain ends the release of a busy row, but not its retry. So the next batch has it again, and the rows behind it wait for that. If
// changed is set, its entry is stored first.
func (p *Parker) readAgain(kept *parkedRow, changed bool, now time.Time) {
	kept.queue.blocked = true
	if !changed {
		p.cancelRelease(kept, nil, now)
		return
	}
	p.write(kept.stateWrite, kept.Row, now, func(seq uint64, now time.Time) {
		kept.Revision, kept.stateWrite = seq, nil
		p.clearBusy(kept, now)
	})
}

// mustRegroup reports whether a row that is being released must move to the queue of its aggregate instead. The row may have been in the
// queue of its whole table, or its aggregate may have been unknown. Reading the row again has shown its aggregate. own is the queue of
// that aggregate, or nil if there is none.
func (p *parkedRow) mustRegroup(own *parkedQueue, unpublishable bool) bool {
	switch {
	case p.queue.blocked || p.Marker:
		// The row does not move if an earlier row of its present queue stays, because it must remain behind that one. A marker has no
		// aggregate to move to.
		return false
	case own != nil && own != p.queue:
		// Its aggregate has parked rows in another queue. It must join them, or it would overtake them.
		return true
	default:
		// A row that cannot be published leaves the queue of its whole table. Otherwise the fault of one row would hold up all others.
		return p.queue.table && unpublishable
	}
}

// cancelRelease ends the release of a busy row, and leaves the row in its queue. why is the reason for which the row cannot be
// published. It is stored in the row's entry, and the rows behind it stay too. If why is nil, the row itself has no fault to record: its
// entry stays as it is, and its stateWrite is given back unsent.
func (p *Parker) cancelRelease(kept *parkedRow, why error, now time.Time) {
	if why == nil {
		p.finishReserved(kept.stateWrite)
		kept.stateWrite, kept.Content = nil, parking.Content{CommittedAt: kept.Content.CommittedAt}
		p.clearBusy(kept, now)
		return
	}
	kept.queue.blocked = true
	p.rewrite(kept, why, now, func(now time.Time) { p.clearBusy(kept, now) })
}

// regroup moves a busy row to the queue of its aggregate. r is the row as it was read. It stays parked there if it cannot be published,
// and otherwise waits.
func (p *Parker) regroup(kept *parkedRow, r *inflight.Row, now time.Time) {
	to := p.beginMove(kept, r)
	p.rewrite(kept, r.Unpublishable, now, func(now time.Time) { p.finishMove(kept, to, now) })
}

// beginMove gives a busy row the aggregate of r, and returns the queue of that aggregate. The caller writes the row's entry, and calls
// finishMove when the bucket has stored it. Until then the row counts in the queue's writing, so that the queue cannot end without it.
func (p *Parker) beginMove(kept *parkedRow, r *inflight.Row) (to *parkedQueue) {
	kept.Aggregate = parking.AggregateOf(r.Pub.Aggregate)
	kept.Late = r.Event.Late
	kept.DescribeAggregate(&r.Event)
	if to = p.ownQueue(r); to == nil {
		to = p.newQueue(r.Outbox, kept.Aggregate, kept.Name)
	}
	to.writing++
	if kept.Aggregate != "" { // use the aggregate's lane, so that the bucket stores this entry in order with its others
		kept.stateWrite.Pub.Aggregate = append(kept.stateWrite.Pub.Aggregate[:0], kept.Aggregate...)
	}
	return to
}

// finishMove puts a busy row into the queue to.
func (p *Parker) finishMove(kept *parkedRow, to *parkedQueue, now time.Time) {
	p.remove(kept)
	p.clearBusy(kept, now)
	to.insert(kept)
	to.writing--
	p.advanceQueue(to, now)
}

// rewrite stores a new entry for a row whose release has failed. The row becomes parked with the reason why, or waiting if why is nil.
// When the entry is stored, a command that asked for the row is told the reason, and done is called. rewrite uses up kept.stateWrite.
// The row is still busy then, so done must call clearBusy.
func (p *Parker) rewrite(kept *parkedRow, why error, now time.Time, done func(now time.Time)) {
	kept.State, kept.Reason = parking.Waiting, ""
	kept.Remapped, kept.Unmapped = 0, errorpolicy.IsSchema(why)
	kept.LacksFeature = instance.LacksFeature(why)
	refused := parking.RefusedBehindParked
	if why != nil {
		p.session.Log.Error("retry failed: the row stays parked", "error", parking.Readable(why.Error()), "row", kept.Name, "hint", parking.Hint)
		kept.State, kept.Reason = parking.Parked, why.Error()
		refused = kept.Reason
	}
	p.write(kept.stateWrite, kept.Row, now, func(seq uint64, now time.Time) {
		kept.Revision, kept.stateWrite = seq, nil
		p.recordResult(kept, refused)
		done(now)
	})
}
