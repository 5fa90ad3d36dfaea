package poller

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// publish publishes the rows of a batch, and parks those that cannot be published. It changes no table, but sets row.finished for the rows
// that may be marked. They may be marked after an error too, unless the error says that the stream has lost messages.
func (s *sender) publish(ctx context.Context, b *batch) error {
	stream := s.streams.of(b.StreamName)
	if err := stream.check(ctx, b.Stream, false); err != nil {
		return err
	}
	if err := s.findStored(ctx, b); err != nil {
		return err
	}
	if err := b.checkUnmarkedKept(ctx); err != nil {
		return err
	}
	s.batch = b
	defer func() { s.batch = nil }()
	sendErr := s.whileLocked(ctx, b.Stream, prepareFinish, func(ctx context.Context) error { return s.sendRows(ctx, b) })
	// Rows that were stored after a retry are marked even if the sending has failed. So their entries in the bucket must be released in
	// either case.
	releaseErr := s.release(ctx, b)
	if sendErr != nil && !endsEarly(sendErr) {
		return s.lossOr(ctx, b, sendErr)
	}
	if b.tail != nil && b.tail.Count > 0 {
		stream.acknowledged(b.tail.Mark())
	}
	// No row may be marked if the stream has lost what it has just acknowledged. So a loss takes precedence over the other errors.
	if err := stream.check(ctx, b.Stream, false); err != nil {
		return err
	}
	if releaseErr != nil {
		return releaseErr
	}
	return sendErr
}

// lossOr checks the stream after a batch has failed. It returns a *publish.LostError if the stream has lost messages, and otherwise failed.
//
// The caller is about to mark the acknowledged rows. If the stream was restored or recreated during the batch, their messages are gone,
// and they must stay unmarked. The check is left out if NATS was disconnected: the next session then begins with one.
func (s *sender) lossOr(ctx context.Context, b *batch, failed error) error {
	if publish.IsLoss(failed) || s.res.Link.State().Drops != s.drops {
		return failed
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), grace)
	defer cancel()
	if err := s.streams.of(b.StreamName).check(ctx, b.Stream, false); publish.IsLoss(err) {
		return err
	}
	return failed
}

// release records in the bucket that parked rows have been stored after a retry. If that fails, those rows are not marked, nor are the later
// rows of their aggregates. The next batch finds them in the stream, and tries again.
func (s *sender) release(ctx context.Context, b *batch) error {
	if !slices.ContainsFunc(b.rows, isReleased) {
		return nil
	}
	ctx, cancel := withGrace(ctx)
	defer cancel()
	err := s.whileLocked(ctx, b.Stream, ping, func(ctx context.Context) error { return s.recordReleased(ctx, b) })
	if err == nil {
		return nil
	}
	b.holdBack(isReleased)
	if errors.Is(err, errStreamFull) {
		return errorpolicy.FromNATS(fmt.Errorf("the bucket %s is full: %w", publish.ParkedBucket, errUnknownOutcome))
	}
	return err
}

// isReleased reports whether a row has an entry in the bucket, and its message is now stored.
func isReleased(r *row) bool {
	return r.finished && r.parked != nil && r.parked.State != parking.Discarded
}

// recordReleased sets the entries of a batch's released rows to Released. It runs before the rows are marked. If the batch is interrupted in
// between, the next one finds the messages in the stream and marks the rows. In the other order, an interruption would leave an entry that
// waits for a row that no batch reads again.
func (s *sender) recordReleased(ctx context.Context, b *batch) error {
	for _, r := range b.rows {
		if isReleased(r) {
			released := *r.parked
			released.State = parking.Released
			s.write(&released, time.Now())
		}
	}
	return s.send(ctx)
}

// sendRows prepares and sends the rows of a batch, and waits for the answers. Whenever the memory budget is used up, it first waits
// for the rows so far, and frees them. It returns errTimeIsUp if it has not finished within sendTime.
func (s *sender) sendRows(ctx context.Context, b *batch) error {
	clear(s.waiting)
	began := time.Now()
	s.sendUntil = began.Add(sendTime)
	defer func() { s.sendUntil = time.Time{} }()
	for begin := 0; begin < len(b.rows); {
		n, err := s.prepare(ctx, b, begin)
		if err != nil {
			return err
		}
		if err := s.enqueue(ctx, b, begin, begin+n); err != nil {
			return err
		}
		begin += n

		timeIsUp := time.Since(began) > sendTime && begin < len(b.rows)
		if s.budget.Full() || timeIsUp {
			if err := s.send(ctx); err != nil {
				return err
			}
			s.free(b.rows[:begin])
			clear(b.items[:begin])
		}
		if timeIsUp {
			return errTimeIsUp
		}
	}
	return s.send(ctx)
}

// prepare makes the messages of some rows, beginning at the index from, and returns their number. That may include looking up geometries in
// PostGIS. A slow look-up extends the batch's time limits. Otherwise every batch could run out of time before it has sent a row.
func (s *sender) prepare(ctx context.Context, b *batch, from int) (int, error) {
	began := time.Now()
	n, _ := instance.ChunkSize(b.items[from:])
	n, err := s.build(ctx, b.items[from:from+n])
	if took := time.Since(began); err == nil && took > pingEvery {
		s.sendUntil = s.sendUntil.Add(took)
		s.res.Health.Beat()
		err = b.timeLimit.extend(ctx, s.db.confirmLocks)
	}
	return n, err
}

// build makes the messages of the first items, and returns their number. If PostgreSQL refuses the look-up of their geometries, as when the
// feature table is missing or locked, the error concerns only their outbox.
func (s *sender) build(ctx context.Context, items []inflight.Item) (int, error) {
	n, err := s.preparer.Prepare(ctx, items)
	if pgsession.IsLockTimeout(err) {
		return n, outboxError{error: err, lockedFeatures: true}
	}
	if errorpolicy.IsCoded(err) && slices.Contains([]int{exitcode.Drift, exitcode.Postgres}, exitcode.Code(err)) {
		return n, outboxError{error: err}
	}
	return n, err
}

// enqueue passes prepared rows of a batch to the publisher, and parks those that cannot be published. It does not wait for answers: send does. Rows
// that are stored already or discarded are finished at once, even if their aggregate waits, because they send nothing.
func (s *sender) enqueue(ctx context.Context, b *batch, from, to int) error {
	s.skipStored(b, b.rows[from:to])
	if ctx.Err() != nil {
		return errorpolicy.FromNATS(context.Cause(ctx))
	}

	now := time.Now()
	for _, r := range b.rows[from:to] {
		r.parked = s.parked.find(r)
		r.Pub.Begun = r.Pub.First != nil && r.hasLeft()
		if err := s.refuseScrubbed(ctx, r); err != nil {
			return err
		}
		switch {
		case r.Pub.Done:
			r.finished = true
		case r.parked != nil && r.parked.State == parking.Discarded:
			s.res.Log.Info("row not published: it was discarded", "table", b.Table.Name, "id", r.Event.ShortID())
			r.finished = true
		case s.waiting[r.aggregate]:
			// An earlier row of its aggregate stays unpublished, and this one must not overtake it.
		case r.Unpublishable != nil:
			s.waiting[r.aggregate] = true
			s.park(r, now)
		case b.holdUnkept(r, now):
			s.waiting[r.aggregate] = true
		default:
			s.publisher.Add(&r.Pub, now)
		}
	}
	return nil
}

// refuseScrubbed makes a parked row Unpublishable if its payload has become empty since it was parked.
func (s *sender) refuseScrubbed(ctx context.Context, r *row) error {
	if r.parked == nil || r.Pub.Done || !r.parked.State.Unresolved() {
		return nil
	}
	binding := s.batch.described.Binding
	var now parking.Content
	now.Columns, now.Values = r.Content()
	if !bucket.LacksPayload(binding, &now) {
		return nil
	}
	before, err := parking.Load(ctx, s.res.Conn, r.parked.Source, r.parked.Name)
	if before != nil && bucket.HadPayload(binding, &before.Content) {
		r.Unpublishable = bucket.ErrScrubbed
	}
	return errorpolicy.FromNATS(err)
}

// free releases the memory of rows. The publisher must be idle. It sets row.Row to nil, and skips rows that are freed already. The other fields
// stay valid for marking.
func (s *sender) free(rows []*row) {
	for _, r := range rows {
		if r.Row == nil {
			continue
		}
		s.budget.Finish(r.Pub.Size)
		r.begun = r.Pub.Begun
		s.res.Pool.Put(r.Row)
		r.Row = nil
	}
}

// park writes an entry to the bucket for a row that cannot be published. It only queues the write: see write. s.batch and
// r.Unpublishable must be set.
//
// In two cases park does nothing. The row then stays unpublished, and a later batch parks it:
//
//   - The entry would also block an earlier row of this batch, which has to be marked first. That is a row of the same
//     aggregate with the same order value. If rows are recognized by id, it is any earlier row of the aggregate.
//   - The row has no entry yet, and the bucket is full.
func (s *sender) park(r *row, now time.Time) {
	first := slices.IndexFunc(s.batch.rows, func(o *row) bool {
		return o.aggregate == r.aggregate && (o.orderValue == r.orderValue || s.batch.sql.ByID)
	})
	if first >= 0 && s.batch.rows[first] != r {
		return
	}
	if r.parked == nil && s.parked.lacksRoom() { // no entry is written, and the row stays unpublished in its table
		return
	}
	log := s.res.Log.With("error", parking.Readable(r.Unpublishable.Error()), "table", r.Outbox.Table.Name, "id", r.Event.ShortID(), "hint", parking.Hint)
	entry := bucket.EntryOf(s.res.Config.Source.Name, r.Row, now)
	entry.State, entry.Reason = parking.Parked, r.Unpublishable.Error()
	entry.Aggregate = parking.AggregateOf(r.Pub.Aggregate)
	entry.Hash = r.aggregate
	entry.RowIdentity = r.rowIdentity
	holdsUpNothing := !r.hasAggregate() || r.Event.Late != ""
	if r.Event.Late == event.LateRepair || (s.batch.sql.Paged && holdsUpNothing) {
		// Later rows of its aggregate may be published first, so a retry must mark it as late.
		entry.Late = event.LateRepair
	}
	entry.HasLeft = r.hasLeft()
	if r.parked == nil {
		log.Error("row parked: it cannot be published")
	} else {
		log.Error("retry failed: the row stays parked")
		entry.Queue, entry.ParkedAt = r.parked.Queue, r.parked.ParkedAt
	}
	if !errors.Is(r.Unpublishable, bucket.ErrScrubbed) { // an empty payload in the entry would let the next retry publish the row
		entry.Content.Columns, entry.Content.Values = r.Content()
	}
	s.write(entry, now)
}

// write queues a write of an entry to the bucket. The write goes through the publisher, so send waits until it is stored.
// Only then is the entry added to s.parked. The caller must not change the entry after the call.
func (s *sender) write(entry *parking.Row, now time.Time) {
	put := s.res.Pool.Get()
	s.parked.fillEntry(entry, &put.Pub.Msg)
	put.Pub.Stream = s.res.Bucket
	put.Pub.OutOfOrder = true
	put.Pub.Varies = true
	put.Pub.Aggregate = append(put.Pub.Aggregate[:0], entry.Name...)
	put.Stored = func(seq uint64, _ time.Time) {
		entry.Revision, entry.Content = seq, parking.Content{}
		if entry.Queue == 0 {
			entry.Queue = seq
		}
		s.parked.add(entry)
	}
	s.publisher.Add(&put.Pub, now)
}

// publishLate publishes requested rows, and sets row.finished for each one that is stored. An interrupted attempt may have
// stored some already, at or after the stream sequence from. These count as stored, and are not sent again.
//
// It may stop early, and leave the last rows to the next call. It must be called through whileLocked.
func (s *sender) publishLate(ctx context.Context, items []inflight.Item, stream *publish.Stream, from uint64) error {
	tail, err := stream.ReadTail(ctx, from-1, s.res.Config.Source.Name)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	s.preparer.SetTail(stream, tail)
	clear(s.waiting)
	for began := time.Now(); len(items) > 0 && time.Since(began) < sendTime; {
		n, err := s.build(ctx, items)
		if err != nil {
			return err
		}
		if err := s.sendLate(ctx, items[:n]); err != nil {
			return err
		}
		for _, it := range items[:n] {
			it.Row.DropMessages()
		}
		items = items[n:]

		if len(s.waiting) > 0 { // a row could not be sent yet, and the later ones of its aggregate must not overtake it
			break
		}
	}
	return nil
}

// sendLate sends requested rows whose messages are prepared, and waits for the answers. It then returns their memory to the
// budget.
func (s *sender) sendLate(ctx context.Context, items []inflight.Item) error {
	now := time.Now()
	for _, it := range items {
		defer s.budget.Add(-it.Row.Pub.Size)
		switch {
		case it.Row.Pub.Done:
			ownerOf(it.Row).finished = true
		case it.Row.Unpublishable == nil:
			s.publisher.Add(&it.Row.Pub, now)
		}
	}
	return s.send(ctx)
}
