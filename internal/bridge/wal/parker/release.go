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
// read at a time, in the background, and release then gets it in the loop. A queue that is busy or being written is dropped from s.ready,
// because advanceQueue adds it again.
func (s *Parker) startRelease(now time.Time) {
	if len(s.ready) == 0 || s.fetching {
		return
	}
	if now.Before(s.fetchAfter) || !s.res.Link.State().Up {
		return
	}

	var batch []*fetched
	for q := range s.ready {
		if len(batch) >= releaseRows {
			break
		}
		if q.ofUnreadableTable() && s.hasWaitingRows() { // rows from before the table became unreadable are published first
			continue
		}
		if s.awaitsRegroup(q) {
			continue
		}
		delete(s.ready, q)
		if q.busy+q.writing > 0 {
			continue
		}
		for _, kept := range q.rows {
			if !s.mayLeave(kept) || len(batch) >= releaseRows {
				break
			}
			s.setBusy(kept)
			// A whole reloaded table may wait behind a marker. After a failure, the link may be too slow for several rows at once.
			together := q.ofMarkers() && kept.Parts == 0 && now.Sub(s.fetchAfter) > fetchTimeout
			batch = append(batch, &fetched{kept: kept, requested: kept.isRequested(), tooLarge: kept.tooLarge, together: together})
			if kept.Marker {
				break
			}
		}
	}
	if len(batch) == 0 {
		return
	}

	s.fetching = true
	s.session.Spawn(func(ctx context.Context) {
		bounded, cancel := context.WithTimeout(ctx, fetchTimeout)
		defer cancel()
		err := fetcher{s.res}.fetch(bounded, batch)
		last := slices.MaxFunc(batch, func(a, b *fetched) int { return cmp.Compare(a.readAt, b.readAt) })
		if err == nil && last.readAt != 0 {
			err = s.session.SaveTableRead(ctx, last.readAt)
		}
		s.session.Post(ctx, func(now time.Time) error {
			s.fetching = false
			return s.release(batch, err, now)
		})
	})
}

// awaitsRegroup reports whether earlier rows of q's aggregate may still be leaving the queue of their table. A row that cannot be
// published moves to q before those are stored.
func (s *Parker) awaitsRegroup(q *parkedQueue) bool {
	if q.table || q.outbox == nil {
		return false
	}
	if len(q.rows) == 0 || len(q.waiting) > 0 {
		return false
	}
	whole := s.queues[q.outbox.TableQueueKey]
	if whole == nil || len(whole.rows) == 0 {
		return false
	}
	leaving := whole.releasing || whole.busy > 0
	hasEarlierRow := whole.rows[0].Queue < q.rows[len(q.rows)-1].Queue
	return leaving && hasEarlierRow
}

// hasWaitingRows reports whether rows wait in memory until their aggregate has left the bucket.
func (s *Parker) hasWaitingRows() bool {
	for _, q := range s.queues {
		if !q.table && len(q.waiting) > 0 {
			return true
		}
	}
	return false
}

// setBusy records that a row is being released or discarded. clearBusy ends that.
func (s *Parker) setBusy(kept *parkedRow) {
	kept.busy = true
	kept.queue.busy++
}

func (s *Parker) clearBusy(kept *parkedRow, now time.Time) {
	kept.busy = false
	kept.queue.busy--
	s.advanceQueue(kept.queue, now)
}

// fetch reads the content of parked rows, up to bucket.ReadBytes and releaseTime. It leaves out the rest of the batch. An error fails the
// whole batch, whereas the fault of one row goes to its fetched.err.
//
// It runs outside the loop, and writes kept.Content. The rows are busy, so the loop does not use their content meanwhile.
func (b fetcher) fetch(ctx context.Context, batch []*fetched) error {
	reader := bucket.NewReader(b.res)
	defer reader.SQL.Close(ctx)
	size, began := 0, time.Now()
	for i, f := range batch {
		if size > bucket.ReadBytes || time.Since(began) > releaseTime {
			return nil
		}
		if f.loaded == nil {
			if err := b.load(ctx, batch[i:]); err != nil {
				return errorpolicy.FromNATS(err)
			}
		}
		if f.loaded == nil {
			return errorpolicy.FromNATS(&publish.LostError{
				Stream: b.res.Bucket.Name, From: f.kept.Revision, To: f.kept.Revision, Reason: "parked row " + f.kept.Name + " was removed",
			})
		}

		f.kept.Content, f.loaded = f.loaded.Content, nil
		f.row, f.err = reader.Parked(ctx, f.kept.Row)
		if f.err != nil && !bucket.IsUnpublishable(f.err) {
			return f.err
		}
		incomplete := f.kept.Content.Incomplete()
		if f.kept.Parts > 0 { // a new state of the row keeps its parts
			f.kept.Content = parking.Content{CommittedAt: f.kept.Content.CommittedAt}
		}

		if f.row != nil && (incomplete != "" || f.tooLarge) {
			size += changes.Memory(f.kept.Content.Values)
			b.repair(ctx, &reader.SQL, f, incomplete)
		}
		if f.row != nil {
			size += f.row.Event.Size()
		}
	}
	return nil
}

// load reads the first row from the bucket, and at the same time some that follow it. It sets their field loaded, which stays nil for a row
// that the bucket does not have.
func (b fetcher) load(ctx context.Context, batch []*fetched) error {
	var reads errgroup.Group
	for i, f := range batch {
		if i > 0 && (!f.together || i*b.res.Conn.MaxEntry() >= loadBytes) {
			break
		}
		reads.Go(func() (err error) {
			f.loaded, err = parking.LoadWithin(ctx, b.res.Conn, f.kept.Source, f.kept.Name, b.longestValue(f.kept.Table))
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
func (s *Parker) release(batch []*fetched, err error, now time.Time) error {
	if err != nil {
		if errorpolicy.Fatal(err) != nil {
			return err
		}
		s.session.Log.Warn("cannot read parked rows; retrying", "error", err)
		s.fetchAfter = now.Add(time.Second)
	}

	sent := 0
	for _, f := range batch {
		unread := f.row == nil && f.err == nil
		if err != nil || unread {
			s.clearBusy(f.kept, now)
			continue
		}

		f.kept.stateWrite = s.session.ReserveBucketWrite([]byte(f.kept.Name))
		if errors.Is(f.err, bucket.ErrExcluded) {
			s.session.Log.Warn("parked row discarded: outboxes[].only excludes it", "table", f.kept.Table, "id", f.kept.ID)
			s.res.Metrics.Filtered.Inc()
			f.kept.Reason = f.err.Error()
			s.resolve(f.kept, parking.Discarded, now)
			continue
		}
		if f.err != nil {
			s.cancelRelease(f.kept, f.err, now)
			continue
		}

		sent++
		r := f.row
		r.Owner, r.Parked = f.kept, true
		s.session.PublishOutOfOrder(r)
	}
	if sent > 0 {
		s.session.Log.Info("publishing parked rows", "rows", sent)
	}
	return nil
}

// TakeOutOfOrder publishes or parks a late row: one from the bucket, or one that a command has requested. A row that is Pub.Done was found
// in its stream, and is only recorded as stored.
func (s *Parker) TakeOutOfOrder(r *inflight.Row, now time.Time) {
	if kept, parked := r.Owner.(*parkedRow); parked && kept.HasLeft { // a repair may have made another departure, under the same id
		r.Pub.Begun = r.Pub.First != nil
	}
	if r.Parked && !r.Pub.Done && s.parkAgain(r, now) {
		return
	}
	switch {
	case r.Pub.Done:
		s.Stored(r, now)
	case !r.Parked && (r.Unpublishable != nil || s.MustWait(r)):
		s.session.Publisher.Reserve(&r.Pub)
		s.Park(r, now)
	default:
		s.session.Publisher.Add(&r.Pub, now)
	}
}

// Stored records that the stream of a late row has stored it. It returns r to the pool, which clears r.Owner.
func (s *Parker) Stored(r *inflight.Row, now time.Time) {
	owner := r.Owner
	s.session.FinishRow(r)
	switch owner := owner.(type) {
	case *parkedRow:
		s.resolve(owner, parking.Released, now)
	case *requestedRow:
		s.publishedOne(owner.activeRequest, now)
	}
}

// resolve writes to the bucket that a row is released or discarded, and removes it from its queue. kept.State changes at once, but the row
// leaves its queue only when the write is stored. A row with a stateWrite is being released, and is busy already.
func (s *Parker) resolve(kept *parkedRow, as parking.State, now time.Time) {
	if kept.stateWrite == nil {
		s.setBusy(kept)
		kept.stateWrite = s.session.ReserveBucketWrite([]byte(kept.Name))
	}
	kept.State, kept.Content = as, parking.Content{CommittedAt: kept.Content.CommittedAt}
	s.write(kept.stateWrite, kept.Row, now, func(_ uint64, now time.Time) {
		s.remove(kept)
		s.count--
		if as == parking.Discarded {
			s.discarded(kept.Row)
		}
		if as == parking.Released && kept.Position.Compare(s.resentUpTo) > 0 { // otherwise the slot may still send it
			delete(s.rows, kept.Name)
		}
		refused := ""
		if as == parking.Discarded && kept.request != nil && kept.request.Action == parking.Retry {
			refused = kept.Reason
		}
		s.recordResult(kept, refused)
		s.clearBusy(kept, now)
	})
}

// remove removes a row from its queue.
func (s *Parker) remove(kept *parkedRow) {
	q := kept.queue
	at := slices.Index(q.rows, kept)
	q.rows = slices.Delete(q.rows, at, at+1)
}

// parkAgain keeps a row parked if it still cannot be published, or if a row before it cannot. Otherwise it returns false.
//
// r must come from release, so that its Owner is a busy parkedRow with a stateWrite. After true, r is back in the pool, and that write is
// sent or cancelled. After false, nothing has changed, and the caller publishes r.
func (s *Parker) parkAgain(r *inflight.Row, now time.Time) bool {
	kept, _ := r.Owner.(*parkedRow)
	why := r.Unpublishable
	own := s.ownQueue(r)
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
			s.cancelRelease(kept, nil, now)
			break
		}
		s.write(kept.stateWrite, kept.Row, now, func(seq uint64, now time.Time) {
			kept.Revision, kept.stateWrite = seq, nil
			s.clearBusy(kept, now)
		})
	case kept.mustRegroup(own, why != nil):
		kept.Aggregate = parking.AggregateOf(r.Pub.Aggregate)
		kept.Late = r.Event.Late
		kept.AggregateType, kept.AggregateID = string(r.Event.AggregateType), string(r.Event.AggregateID)
		if own == nil {
			own = s.newQueue(r.Outbox, kept.Aggregate, kept.Name)
		}
		s.regroup(kept, own, why, now)
	case q.table && q.blocked: // it stays behind an earlier row, and its own reason is not recorded
		s.cancelRelease(kept, nil, now)
	case q.blocked || why != nil:
		s.cancelRelease(kept, why, now)
	default:
		return false
	}
	s.session.FinishRow(r)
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
func (s *Parker) cancelRelease(kept *parkedRow, why error, now time.Time) {
	if why == nil {
		s.finishReserved(kept.stateWrite)
		kept.stateWrite, kept.Content = nil, parking.Content{CommittedAt: kept.Content.CommittedAt}
		s.clearBusy(kept, now)
		return
	}
	kept.queue.blocked = true
	s.rewrite(kept, why, now, func(now time.Time) { s.clearBusy(kept, now) })
}

// regroup moves a row to another queue, to its place in the order in which rows were parked. The move happens when the row's new entry is
// stored. Until then to.writing keeps that queue from ending or being released. For why see rewrite.
func (s *Parker) regroup(kept *parkedRow, to *parkedQueue, why error, now time.Time) {
	to.writing++
	if kept.Aggregate != "" { // writes for one aggregate are stored in order
		kept.stateWrite.Pub.Aggregate = append(kept.stateWrite.Pub.Aggregate[:0], kept.Aggregate...)
	}
	s.rewrite(kept, why, now, func(now time.Time) {
		s.remove(kept)
		s.clearBusy(kept, now)
		kept.queue = to
		to.rows = append(to.rows, kept)
		slices.SortFunc(to.rows, func(a, b *parkedRow) int { return cmp.Compare(a.Queue, b.Queue) })
		to.writing--
		s.advanceQueue(to, now)
	})
}

// rewrite writes to the bucket why a row cannot be published. If why is nil, the row waits behind one that cannot. It uses up
// kept.stateWrite. The row stays busy, so done must call clearBusy.
func (s *Parker) rewrite(kept *parkedRow, why error, now time.Time, done func(now time.Time)) {
	kept.State, kept.Reason = parking.Waiting, ""
	refused := parking.RefusedBehindParked
	if why != nil {
		s.session.Log.Error("retry failed: the row stays parked", "error", parking.Readable(why.Error()), "row", kept.Name)
		kept.State, kept.Reason = parking.Parked, why.Error()
		refused = kept.Reason
	}
	s.write(kept.stateWrite, kept.Row, now, func(seq uint64, now time.Time) {
		kept.Revision, kept.stateWrite = seq, nil
		s.recordResult(kept, refused)
		done(now)
	})
}
