package poller

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/ordered"
	"github.com/tidegate-cdc/tidegate/internal/process/notice"
	"github.com/tidegate-cdc/tidegate/publish"
)

// errUnknownOutcome ends a session in which it is not known which messages of a batch are stored. Rows without an acknowledgement stay
// unmarked, and the next batch that has them searches the stream before it sends.
var errUnknownOutcome = fmt.Errorf("batch interrupted; its rows will be read again: %w", nats.ErrTimeout)

// errTimeIsUp ends a batch early, after sendTime. Unlike a timeout it leaves no outcome unknown, so the next batch does not have to
// read the stream, and may send atomic batches.
var errTimeIsUp = errors.New("the batch has used its time")

// tick is the interval at which send looks for overdue acknowledgements. Other short waits of a batch use it too.
const tick = 20 * time.Millisecond

// send drives the publisher until it is idle, and then returns nil: each row is stored, or was taken back (see remove). It ends earlier with:
//
//   - errAtomicRefused, errStreamFull or errTimeIsUp, which end only the batch (see endsEarly);
//   - errUnknownOutcome, if an acknowledgement is overdue or NATS was disconnected;
//   - the cause of ctx, a loss of the stream, or any other error, which all end the session as errUnknownOutcome does, unless contain keeps them with the outbox.
//
// After an error, messages may still be in flight. So send must be called through whileLocked, which waits for them.
func (s *sender) send(ctx context.Context) error {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	underWay, _ := s.publisher.InFlight()
	rows := underWay + s.publisher.Waiting()
	bytes := s.budget.Used()
	s.res.AddInFlight(rows, bytes)
	defer s.res.AddInFlight(-rows, -bytes)

	// Acknowledgements may have queued up during a slow look-up of geometries. They are read before the first Tick, which would
	// otherwise take them for overdue.
	unread := 0
	if s.lookup != nil {
		unread = len(s.acks.C)
	}

	checked, begun := time.Now(), make(chan struct{}, 1)
	begun <- struct{}{} // makes the loop call Tick at once, which sends the rows that the publisher has gathered
	for !s.publisher.Idle() {
		if ctx.Err() != nil {
			return errorpolicy.FromNATS(context.Cause(ctx))
		}
		var err error
		select {
		case <-ctx.Done():
			return errorpolicy.FromNATS(context.Cause(ctx))
		case m := <-s.acks.C:
			unread--
			err = s.answered(ctx, m)
		case <-s.res.Link.Changed:
		case <-begun:
		case <-ticker.C:
			s.res.Health.Beat()
		}

		now := time.Now()
		if err == nil && unread <= 0 {
			err = s.publisher.Tick(now)
			if unsent := (*ordered.SendError)(nil); errors.As(err, &unsent) {
				err = s.parkOrFail(unsent.Row, err, now)
			}
		}
		if err != nil {
			return err
		}

		// The order of the checks matters:
		//
		//   - A refused atomic batch comes before an unknown outcome. It can make the publisher uncertain too, but should end only
		//     the batch, and not the session.
		//   - Both come before errStreamFull and errTimeIsUp. After those two errors, publishBatch assumes that a row without an
		//     acknowledgement is not stored. If that were wrong, the row would be stored twice.
		link := s.res.Link.State()
		if link.Fatal != nil {
			return errorpolicy.FromNATS(link.Fatal)
		}
		if s.atomics.refused > 0 {
			return errAtomicRefused
		}
		reason, unknown := s.publisher.Uncertain()
		// ReasonStale means that the stream was searched for these rows too long ago. lookUpAgain, below, repeats the search. With
		// any other reason, the outcome of a message is unknown.
		outcomeUnknown := unknown && reason != publish.ReasonStale
		if outcomeUnknown || link.Drops != s.drops {
			return errorpolicy.FromNATS(errUnknownOutcome)
		}

		timeIsUp := !s.sendUntil.IsZero() && now.After(s.sendUntil)
		switch why, _, probing := s.publisher.Probing(); {
		case probing && why == publish.ReasonStreamFull:
			return errStreamFull
		case probing && time.Since(checked) > checkEvery: // a deleted stream gives no answer either, and retrying would never end
			if err := s.checkStreams(ctx); publish.IsLoss(err) {
				return err
			}
			checked = time.Now()
		case timeIsUp && !probing && !unknown:
			// errTimeIsUp tells the caller that nothing has failed, and that the next batch may follow at once. That is not so while the publisher
			// retries after a failure, or waits for lookUpAgain. Those waits go on, and batchTimeout bounds them.
			return errTimeIsUp
		}
		if sent, _ := s.publisher.InFlight(); unknown && sent == 0 {
			if err := s.lookUpAgain(ctx); err != nil {
				return err
			}
		}
	}
	// The publisher tracks finished rows until a checkpoint covers them. A poller writes none, so it lets the publisher forget them here.
	s.publisher.Covered(s.publisher.Progress().FinishedRows, time.Now())
	return nil
}

// drain stops the sending after the error cause, and waits for the answers to the messages in flight, so that their rows can
// still be marked. The publisher must be replaced afterwards.
//
// It returns cause or a more serious error, never nil. If a message stays unanswered, the result is never an error that ends
// only the batch (see endsEarly). The caller would otherwise assume that this message is not stored.
func (s *sender) drain(ctx context.Context, cause error) error {
	s.publisher.Halt()
	timeout := grace
	if errors.Is(cause, errTimeIsUp) { // nothing has failed, so the answers may take as long as usual
		timeout = max(grace, s.res.Config.Publish.AckTimeout)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()

	// fail replaces cause by a new error, if that is more serious. Any error is more serious than one that would end only the batch, and a
	// loss of messages is the most serious.
	fail := func(err error) {
		if err != nil && (endsEarly(cause) || publish.IsLoss(err)) {
			cause = err
		}
	}
	for sent, _ := s.publisher.InFlight(); sent > s.atomics.refused; sent, _ = s.publisher.InFlight() {
		select {
		case m := <-s.acks.C:
			fail(s.answered(ctx, m))
		case <-time.After(tick):
			if len(s.acks.C) == 0 && (ctx.Err() != nil || s.res.Link.State().Drops != s.drops) {
				s.res.Conn.Drop() // unsent messages must not arrive after another poller has taken the partitions
				fail(errorpolicy.FromNATS(errUnknownOutcome))
				return cause
			}
		}
	}

	if s.atomics.refused > 0 {
		s.res.Metrics.AddRetries(publish.ReasonBatch, uint64(s.atomics.refused))
		fail(errAtomicRefused)
	}
	return cause
}

// countRetries adds the publisher's retries since the last call to the metrics. Call it before resetPublisher, which forgets them.
func (s *sender) countRetries() {
	for reason, n := range s.publisher.Stats().Retries {
		s.res.Metrics.AddRetries(reason, n-s.retries[reason])
		s.retries[reason] = n
	}
}

// answered handles the answer of NATS to a row's message, or to a write to the bucket. An acknowledgement goes to stored, a possible
// duplicate to verifyDuplicate, and a refused row to parkOrFail. So nil does not mean that the row is stored.
func (s *sender) answered(ctx context.Context, m *nats.Msg) error {
	now := time.Now()
	rows, err := s.publisher.Ack(m, now)
	s.atomics.answered(m, len(rows) > 0)
	var duplicate *ordered.DuplicateError
	switch {
	case errors.As(err, &duplicate):
		return s.verifyDuplicate(ctx, duplicate)
	case err != nil && len(rows) == 0:
		return errorpolicy.FromNATS(err)
	case err != nil:
		return s.parkOrFail(rows[0], err, now)
	}
	for _, r := range rows {
		s.stored(r, now)
	}
	return nil
}

// stored handles a message that NATS has stored. For a row of a table, it sets row.finished, which allows the row to be
// marked, and updates the metrics. For a write to the bucket, it only calls the callback Stored.
func (s *sender) stored(r *ordered.Row, now time.Time) {
	in := inflight.Of(r)
	if in.Stored != nil {
		in.Stored(r.Seq, now)
	}
	if r.Stream == s.res.Bucket {
		return
	}
	ownerOf(in).finished, ownerOf(in).storedAt = true, r.Seq
	s.res.Metrics.Publish.Observe(now.Sub(r.Sent).Seconds())
	if s.showsLatency(in) {
		s.res.Metrics.CommitToAck.Observe(max(0, now.Sub(in.Event.CreatedAt).Seconds()))
	}
	s.counts.Lock()
	s.res.Metrics.CountStored(in.Event.EventType)
	s.counts.Unlock()
	s.res.Permissions.Acknowledged(r.Msg.Subject, r.Sent)
	if r.Duplicate {
		s.res.Metrics.Duplicates.Inc()
	} else {
		r.Stream.Acknowledged(publish.Mark{Seq: r.Seq, MsgID: r.Msg.ID}, r.Sent)
	}
}

// showsLatency reports whether a row counts for the metric of the time from commit to acknowledgement. A poller does not
// know the time of the commit, and uses created_at instead. That would mislead for a row that is late, requested or has a
// due time, and for a created_at without a time zone.
func (s *sender) showsLatency(r *inflight.Row) bool {
	late := r.Event.Late != "" || ownerOf(r).requested
	if late || s.batch == nil || r.Event.CreatedAt.IsZero() {
		return false
	}
	t := s.batch.described
	return t.Due == "" && !t.Times().CreatedWithoutZone()
}

// verifyDuplicate handles the answer that the stream has seen a row's message id before. That does not prove that the row is
// stored, and marking it could lose its event. So it compares the row with the stored message:
//
//   - If they are the same, the row counts as stored.
//   - If another event has used the id, the row is sent again under a new one.
//   - If the message is lost, or the row cannot get a new id, the row stays unpublished. A later batch stores it, once the
//     duplicate window has passed.
func (s *sender) verifyDuplicate(ctx context.Context, d *ordered.DuplicateError) error {
	same, err := d.Row.Stream.VerifyDuplicate(ctx, d.Seq, &d.Row.Row)
	now := time.Now()
	// If another event has used the id, the row needs a new one. With a slot, its WAL position is added. A polled row has none, so its row
	// identity is added instead. Every instance gets the same id from that, so a repeat is still seen as a duplicate.
	owner, ok := inflight.Of(d.Row).Owner.(*row)
	inBatch := ok && !owner.requested
	switch {
	case err != nil && !errors.Is(err, publish.ErrForgotten):
		return errorpolicy.FromNATS(err)
	case same:
		if s.publisher.Confirm(d.Row, d.Seq, now) {
			s.stored(d.Row, now)
		}
	case err == nil && inBatch && s.publisher.Rename(d.Row, event.Position{Commit: decoder.LSN(owner.rowIdentity)}, now):
		s.res.Log.Info("message id already used by another event; publishing the row under a new id", "stream", d.Row.Stream.Name, "sequence", d.Seq)
	default:
		// While a command publishes by itself, notice.InResult keeps this warning out of its output. The command shows the wait once, as
		// its progress.
		s.res.Log.WarnContext(notice.InResult.Mark(ctx), "row rejected as a duplicate, but its message is not in the stream; retrying after the duplicate window",
			"stream", d.Row.Stream.Name, "sequence", d.Seq, "id", d.Row.Msg.ID, "window", d.Row.Stream.DuplicateWindow)
		s.remove(d.Row)
	}
	return nil
}

// parkOrFail handles a message that the stream or the client has refused. If the fault lies in the row itself, such as its
// size, the row is parked. A row that a command has requested is not parked: it gets Unpublishable, which the answer
// reports. Any other refusal is returned as an error, and so is a refused write to the bucket.
func (s *sender) parkOrFail(r *ordered.Row, err error, now time.Time) error {
	if class, _ := publish.Classify(err); class != publish.Poison || r.Stream == s.res.Bucket {
		return errorpolicy.FromNATS(fmt.Errorf("publish to stream %s: %w", r.Stream.Name, err))
	}
	s.remove(r)
	owner := ownerOf(inflight.Of(r))
	owner.Unpublishable = err
	if !owner.requested {
		s.park(owner, now)
	}
	return nil
}

// remove takes a row out of the publisher, together with the later rows of its aggregate, which must not overtake it. They
// all stay unpublished, and this batch sends no further row of that aggregate.
func (s *sender) remove(r *ordered.Row) {
	s.waiting[ownerOf(inflight.Of(r)).aggregate] = true
	for _, behind := range s.publisher.Remove(r) {
		s.publisher.MarkDone(behind)
	}
}
