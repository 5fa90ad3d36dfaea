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
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	// releaseRows, bucket.ReadBytes and releaseTime bound what is read from the bucket at once. The last row may exceed the latter two.
	// Without releaseTime, slow reads would reach fetchTimeout in every attempt, and no row would be released.
	releaseRows  = 256
	releaseTime  = time.Second
	fetchTimeout = 30 * time.Second
	// loadBytes bounds the answers that are under way, well below the 64 MiB at which a server disconnects a slow client.
	loadBytes = 24 << 20
)

// fetched is a parked row that is read to be published.
type fetched struct {
	kept *parkedRow
	row  *inflight.Row
	// err is why the row cannot be published. If it is nil and row is too, the row was not read.
	err error

	// requested is set if a command has asked for the row's retry.
	requested bool
	// tooLarge is a copy of parkedRow.tooLarge.
	tooLarge bool
	// together is set if the row may be loaded at the same time as others.
	together bool
	loaded   *parking.Row
	// readAt is where the WAL ended when the row was read from a published table, or 0.
	readAt decoder.LSN
}

// startRelease reads the rows that may leave the bucket: those whose retry was requested, and those that waited behind them. One batch is
// read at a time, in the background, and release then gets it in the loop. A queue that is busy or being written is dropped from p.ready,
// because advanceQueue adds it again.
func (p *Parker) startRelease(now time.Time) {
	if len(p.ready) == 0 || p.fetching {
		return
	}
	if now.Before(p.fetchAfter) || !p.res.Link.State().Up {
		return
	}

	var batch []*fetched
	for q := range p.ready {
		if len(batch) >= releaseRows {
			break
		}
		if q.ofUnreadableTable() && p.hasWaitingRows() { // rows from before the table became unreadable are published first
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
			// A whole reloaded table may wait behind a marker. After a failure, the link may be too slow for several rows at once.
			together := q.ofMarkers() && kept.Parts == 0 && now.Sub(p.fetchAfter) > fetchTimeout
			batch = append(batch, &fetched{kept: kept, requested: kept.isRequested(), tooLarge: kept.tooLarge, together: together})
			if kept.Marker {
				break
			}
		}
	}
	if len(batch) == 0 {
		return
	}

	p.fetching = true
	p.session.Spawn(func(ctx context.Context) {
		bounded, cancel := context.WithTimeout(ctx, fetchTimeout)
		defer cancel()
		err := fetcher{p.res}.fetch(bounded, batch)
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

// awaitsRegroup reports whether earlier rows of q's aggregate may still be leaving the queue of their table. A row that cannot be
// published moves to q before those are stored.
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

// hasWaitingRows reports whether rows wait in memory until their aggregate has left the bucket.
func (p *Parker) hasWaitingRows() bool {
	for _, q := range p.queues {
		if !q.table && len(q.waiting) > 0 {
			return true
		}
	}
	return false
}

// setBusy records that a row is being released or discarded. clearBusy ends that.
func (p *Parker) setBusy(kept *parkedRow) {
	kept.busy = true
	kept.queue.busy++
}

func (p *Parker) clearBusy(kept *parkedRow, now time.Time) {
	kept.busy = false
	kept.queue.busy--
	p.advanceQueue(kept.queue, now)
}

// fetch reads the content of parked rows, up to bucket.ReadBytes and releaseTime. It leaves out the rest of the batch. An error fails the
// whole batch, whereas the fault of one row goes to its fetched.err.
//
// It runs outside the loop, and writes kept.Content. The rows are busy, so the loop does not use their content meanwhile.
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
		incomplete := item.kept.Content.Incomplete()
		if item.kept.Parts > 0 { // a new state of the row keeps its parts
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

// load reads the first row from the bucket, and at the same time some that follow it. It sets their field loaded, which stays nil for a row
// that the bucket does not have.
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

// release redrives parked rows: it publishes those that were read. Rows that cannot be published stay parked. Rows that were
// not read are tried again.
//
// err is the error of reading the batch. A fatal one is returned, and ends the session. After any other, the whole batch is read again. A
// row that outboxes[].only now excludes is discarded.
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
		p.session.PublishOutOfOrder(r)
	}
	if sent > 0 {
		p.session.Log.Info("publishing parked rows", "rows", sent)
	}
	return nil
}

// TakeOutOfOrder publishes or parks a late row: one from the bucket, or one that a command has requested. A row that is Pub.Done was found
// in its stream, and is only recorded as stored.
func (p *Parker) TakeOutOfOrder(r *inflight.Row, now time.Time) {
	if kept, parked := r.Owner.(*parkedRow); parked && kept.HasLeft { // a repair may have made another departure, under the same id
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

// Stored records that the stream of a late row has stored it. It returns r to the pool, which clears r.Owner.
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

// resolve writes to the bucket that a row is released or discarded, and removes it from its queue. kept.State changes at once, but the row
// leaves its queue only when the write is stored. A row with a stateWrite is being released, and is busy already.
func (p *Parker) resolve(kept *parkedRow, as parking.State, now time.Time) {
	if kept.stateWrite == nil {
		p.setBusy(kept)
		kept.stateWrite = p.session.ReserveBucketWrite([]byte(kept.Name))
	}
	kept.State, kept.Content = as, parking.Content{CommittedAt: kept.Content.CommittedAt}
	p.write(kept.stateWrite, kept.Row, now, func(_ uint64, now time.Time) {
		p.remove(kept)
		p.count--
		if as == parking.Discarded {
			p.discarded(kept.Row)
		}
		if as == parking.Released && kept.Position.Compare(p.resentUpTo) > 0 { // otherwise the slot may still send it
			delete(p.rows, kept.Name)
		}
		refused := ""
		if as == parking.Discarded && kept.request != nil && kept.request.Action == parking.Retry {
			refused = kept.Reason
		}
		p.recordResult(kept, refused)
		p.clearBusy(kept, now)
	})
}

// remove removes a row from its queue.
func (p *Parker) remove(kept *parkedRow) {
	q := kept.queue
	at := slices.Index(q.rows, kept)
	q.rows = slices.Delete(q.rows, at, at+1)
}

// parkAgain keeps a row parked if it still cannot be published, or if a row before it cannot. Otherwise it returns false.
//
// r must come from release, so that its Owner is a busy parkedRow with a stateWrite. After true, r is back in the pool, and that write is
// sent or cancelled. After false, nothing has changed, and the caller publishes r.
func (p *Parker) parkAgain(r *inflight.Row, now time.Time) bool {
	kept, _ := r.Owner.(*parkedRow)
	why := r.Unpublishable
	own := p.ownQueue(r)
	hasLeft := why != nil && r.HasLeft()
	if hasLeft { // the next retry must not repeat the message for the previous place
		kept.Content.Columns, kept.Content.Values = r.Content()
		kept.Late, kept.HasLeft = r.Event.Late, true
	}

	switch q := kept.queue; {
	case kept.needsRepair(r): // the queue is read again, and the rows behind it stay until then
		kept.tooLarge = true
		q.blocked = true
		if !hasLeft {
			p.cancelRelease(kept, nil, now)
			break
		}
		p.write(kept.stateWrite, kept.Row, now, func(seq uint64, now time.Time) {
			kept.Revision, kept.stateWrite = seq, nil
			p.clearBusy(kept, now)
		})
	case kept.mustRegroup(own, why != nil):
		kept.Aggregate = parking.AggregateOf(r.Pub.Aggregate)
		kept.Late = r.Event.Late
		kept.AggregateType, kept.AggregateID = string(r.Event.AggregateType), string(r.Event.AggregateID)
		if own == nil {
			own = p.newQueue(r.Outbox, kept.Aggregate, kept.Name)
		}
		p.regroup(kept, own, why, now)
	case q.table && q.blocked: // it stays behind an earlier row, and its own reason is not recorded
		p.cancelRelease(kept, nil, now)
	case q.blocked || why != nil:
		p.cancelRelease(kept, why, now)
	default:
		return false
	}
	p.session.FinishRow(r)
	return true
}

// mustRegroup reports whether a row that is being released moves to the queue of its aggregate, which is known now that the row was
// read again. own is that queue, or nil if there is none yet.
func (p *parkedRow) mustRegroup(own *parkedQueue, unpublishable bool) bool {
	switch {
	case p.queue.blocked || p.Marker:
		// The row stays behind an earlier one, or it has no aggregate.
		return false
	case own != nil && own != p.queue:
		// It must not overtake the parked rows of its aggregate.
		return true
	default:
		// A fault of one row must not hold up its whole table.
		return p.queue.table && unpublishable
	}
}

// cancelRelease leaves a busy row in its queue. If why is nil, its entry in the bucket stays as it is, and the reserved write is given
// back. Otherwise why is stored as its reason, and the queue is blocked, so that the rows behind it stay too.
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

// regroup moves a row to another queue, to its place in the order in which rows were parked. The move happens when the row's new entry is
// stored. Until then to.writing keeps that queue from ending or being released. For why see rewrite.
func (p *Parker) regroup(kept *parkedRow, to *parkedQueue, why error, now time.Time) {
	to.writing++
	if kept.Aggregate != "" { // writes for one aggregate are stored in order
		kept.stateWrite.Pub.Aggregate = append(kept.stateWrite.Pub.Aggregate[:0], kept.Aggregate...)
	}
	p.rewrite(kept, why, now, func(now time.Time) {
		p.remove(kept)
		p.clearBusy(kept, now)
		kept.queue = to
		to.rows = append(to.rows, kept)
		slices.SortFunc(to.rows, func(a, b *parkedRow) int { return cmp.Compare(a.Queue, b.Queue) })
		to.writing--
		p.advanceQueue(to, now)
	})
}

// rewrite writes to the bucket why a row cannot be published. If why is nil, the row waits behind one that cannot. It uses up
// kept.stateWrite. The row stays busy, so done must call clearBusy.
func (p *Parker) rewrite(kept *parkedRow, why error, now time.Time, done func(now time.Time)) {
	kept.State, kept.Reason = parking.Waiting, ""
	refused := parking.RefusedBehindParked
	if why != nil {
		p.session.Log.Error("retry failed: the row stays parked", "error", parking.Readable(why.Error()), "row", kept.Name)
		kept.State, kept.Reason = parking.Parked, why.Error()
		refused = kept.Reason
	}
	p.write(kept.stateWrite, kept.Row, now, func(seq uint64, now time.Time) {
		kept.Revision, kept.stateWrite = seq, nil
		p.recordResult(kept, refused)
		done(now)
	})
}
