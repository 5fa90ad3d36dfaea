package poller

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/notice"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/publish/ordered"
)

// errUnknownOutcome means that it is not known which messages of a batch are stored. The next batch with these rows reads the stream.
var errUnknownOutcome = fmt.Errorf("batch interrupted; its rows will be read again: %w", nats.ErrTimeout)

// errTimeIsUp ends a batch early, after sendTime. Unlike a timeout it leaves no outcome unknown, so the next batch does not have to
// read the stream, and may send atomic batches.
var errTimeIsUp = errors.New("the batch has used its time")

// tick is the interval at which send looks for overdue acknowledgements.
const tick = 20 * time.Millisecond

// send drives the publisher until it is idle, and then returns nil: each row is stored, or was taken back (see remove). It ends earlier with:
//
//   - errAtomicRefused, errStreamFull or errTimeIsUp, which end only the batch (see endsEarly);
//   - errUnknownOutcome, if an acknowledgement is overdue or NATS was disconnected;
//   - the cause of ctx, a loss of the stream, or any other error, which all end the session as errUnknownOutcome does, unless contain keeps them with the outbox.
//
// After an error, messages may still be in flight. So send must be called through whileLocked, which waits for them.
func (w *worker) send(ctx context.Context) error {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	underWay, _ := w.publisher.InFlight()
	rows := underWay + w.publisher.Waiting()
	bytes := w.budget.Used()
	w.res.AddInFlight(rows, bytes)
	defer w.res.AddInFlight(-rows, -bytes)

	// Answers may have arrived during a slow look-up. A Tick before they are read would take them for overdue.
	unread := 0
	if w.lookup != nil {
		unread = len(w.acks.C)
	}

	checked, begun := time.Now(), make(chan struct{}, 1)
	begun <- struct{}{} // rows that the publisher has gathered wait for a Tick
	for !w.publisher.Idle() {
		if ctx.Err() != nil {
			return errorpolicy.FromNATS(context.Cause(ctx))
		}
		var err error
		select {
		case <-ctx.Done():
			return errorpolicy.FromNATS(context.Cause(ctx))
		case m := <-w.acks.C:
			unread--
			err = w.answered(ctx, m)
		case <-w.res.Link.Changed:
		case <-begun:
		case <-ticker.C:
			w.res.Health.Beat()
		}

		now := time.Now()
		if err == nil && unread <= 0 {
			err = w.publisher.Tick(now)
			if unsent := (*ordered.SendError)(nil); errors.As(err, &unsent) {
				err = w.parkOrFail(unsent.Row, err, now)
			}
		}
		if err != nil {
			return err
		}

		// The order of the checks matters. A refused atomic batch can make the publisher uncertain too, but is to end only the batch.
		// Both checks precede errStreamFull and errTimeIsUp, after which publishBatch takes every unacknowledged row for not stored.
		link := w.res.Link.State()
		if link.Fatal != nil {
			return errorpolicy.FromNATS(link.Fatal)
		}
		if w.sender.refused > 0 {
			return errAtomicRefused
		}
		reason, unknown := w.publisher.Uncertain()
		// A stale look-up is the only doubt that this batch can settle itself, by lookUpAgain below.
		outcomeUnknown := unknown && reason != publish.ReasonStale
		if outcomeUnknown || link.Drops != w.drops {
			return errorpolicy.FromNATS(errUnknownOutcome)
		}

		timeIsUp := !w.sendUntil.IsZero() && now.After(w.sendUntil)
		switch why, _, probing := w.publisher.Probing(); {
		case probing && why == publish.ReasonStreamFull:
			return errStreamFull
		case probing && time.Since(checked) > checkEvery: // a deleted stream looks like one without a leader
			if err := w.checkStreams(ctx); publish.IsLoss(err) {
				return err
			}
			checked = time.Now()
		case timeIsUp && !probing && !unknown:
			// This error says that nothing has failed, and the next batch follows at once. So it does not apply while the publisher retries after
			// a failure, or waits for lookUpAgain. batchTimeout bounds those waits.
			return errTimeIsUp
		}
		if sent, _ := w.publisher.InFlight(); unknown && sent == 0 {
			if err := w.lookUpAgain(ctx); err != nil {
				return err
			}
		}
	}
	// The publisher tracks finished rows until a checkpoint covers them. A poller writes none, so it lets the publisher forget them here.
	w.publisher.Covered(w.publisher.Progress().FinishedRows, time.Now())
	return nil
}

// drain stops sending because of cause, and waits for the answers to messages in flight, so that their rows can be marked. It returns cause or a
// more serious error, never nil. endsEarly holds for the result only if every message was answered. The publisher must be replaced afterwards.
func (w *worker) drain(ctx context.Context, cause error) error {
	w.publisher.Halt()
	timeout := grace
	if errors.Is(cause, errTimeIsUp) { // nothing has failed
		timeout = max(grace, w.res.Config.Publish.AckTimeout)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()

	// A new error replaces a cause that would end only the batch. A loss replaces any cause.
	fail := func(err error) {
		if err != nil && (endsEarly(cause) || publish.IsLoss(err)) {
			cause = err
		}
	}
	for sent, _ := w.publisher.InFlight(); sent > w.sender.refused; sent, _ = w.publisher.InFlight() {
		select {
		case m := <-w.acks.C:
			fail(w.answered(ctx, m))
		case <-time.After(tick):
			if len(w.acks.C) == 0 && (ctx.Err() != nil || w.res.Link.State().Drops != w.drops) {
				w.res.Conn.Drop() // what the client has not sent yet must not arrive when the partitions are free
				fail(errorpolicy.FromNATS(errUnknownOutcome))
				return cause
			}
		}
	}

	if w.sender.refused > 0 {
		w.res.Metrics.AddRetries(publish.ReasonBatch, uint64(w.sender.refused))
		fail(errAtomicRefused)
	}
	return cause
}

// countRetries adds the publisher's retries since the last call to the metrics. Call it before resetPublisher, which forgets them.
func (w *worker) countRetries() {
	for reason, n := range w.publisher.Stats().Retries {
		w.res.Metrics.AddRetries(reason, n-w.retries[reason])
		w.retries[reason] = n
	}
}

// answered handles the stream's answer to a message.
func (w *worker) answered(ctx context.Context, m *nats.Msg) error {
	now := time.Now()
	rows, err := w.publisher.Ack(m, now)
	w.sender.answered(m, len(rows) > 0)
	var duplicate *ordered.DuplicateError
	switch {
	case errors.As(err, &duplicate):
		return w.verifyDuplicate(ctx, duplicate)
	case err != nil && len(rows) == 0:
		return errorpolicy.FromNATS(err)
	case err != nil:
		return w.parkOrFail(rows[0], err, now)
	}
	for _, r := range rows {
		w.stored(r, now)
	}
	return nil
}

// stored records that a stream has a row's message. A row of a table may then be marked. For a write to the bucket, it only calls the row's
// Stored.
func (w *worker) stored(r *ordered.Row, now time.Time) {
	in := inflight.Of(r)
	if in.Stored != nil {
		in.Stored(r.Seq, now)
	}
	if r.Stream == w.res.Bucket {
		return
	}
	ownerOf(in).finished = true
	w.res.Metrics.Publish.Observe(now.Sub(r.Sent).Seconds())
	if w.showsLatency(in) {
		w.res.Metrics.CommitToAck.Observe(max(0, now.Sub(in.Event.CreatedAt).Seconds()))
	}
	w.counts.Lock()
	w.res.Metrics.CountStored(in.Event.EventType)
	w.counts.Unlock()
	if r.Duplicate {
		w.res.Metrics.Duplicates.Inc()
	} else {
		r.Stream.Acknowledged(publish.Mark{Seq: r.Seq, MsgID: r.Msg.ID}, r.Sent)
	}
}

// showsLatency reports whether a row's created_at can stand in for the time of its commit. It cannot if the row has waited on purpose, or if
// its time zone has to be assumed.
func (w *worker) showsLatency(r *inflight.Row) bool {
	late := r.Event.Late != "" || ownerOf(r).requested
	if late || w.batch == nil || r.Event.CreatedAt.IsZero() {
		return false
	}
	t := w.batch.described
	return t.Due == "" && !t.CreatedWithoutZone()
}

// verifyDuplicate checks that the message which the stream has under the row's id is the row's own. If another event has used the id,
// the row gets a new one. If the stream has lost the message, the row stays unpublished until the stream has forgotten the id.
func (w *worker) verifyDuplicate(ctx context.Context, d *ordered.DuplicateError) error {
	same, err := d.Row.Stream.VerifyDuplicate(ctx, d.Seq, &d.Row.Row)
	now := time.Now()
	switch {
	case err != nil && !errors.Is(err, publish.ErrForgotten):
		return errorpolicy.FromNATS(err)
	case same:
		if w.publisher.Confirm(d.Row, d.Seq, now) {
			w.stored(d.Row, now)
		}
	case err == nil && rename(d.Row):
		w.res.Log.Info("message id already used by another event; publishing the row under a new id", "stream", d.Row.Stream.Name, "sequence", d.Seq)
		w.publisher.Again(d.Row, now)
	default:
		// A command shows this wait as its progress, and not once for each row.
		w.res.Log.WarnContext(notice.InResult.Mark(ctx), "row rejected as a duplicate, but its message is not in the stream; retrying after the duplicate window",
			"stream", d.Row.Stream.Name, "sequence", d.Seq, "id", d.Row.Msg.ID, "window", d.Row.Stream.DuplicateWindow)
		w.remove(d.Row)
	}
	return nil
}

// parkOrFail parks a row that the stream or the client has refused permanently. A requested row only gets Unpublishable.
// Any other refusal is returned, as is that of a write to the bucket.
func (w *worker) parkOrFail(r *ordered.Row, err error, now time.Time) error {
	if class, _ := publish.Classify(err); class != publish.Poison || r.Stream == w.res.Bucket {
		return errorpolicy.FromNATS(fmt.Errorf("publish to %s: %w", r.Msg.Subject, err))
	}
	w.remove(r)
	owner := ownerOf(inflight.Of(r))
	owner.Unpublishable = err
	if !owner.requested {
		w.park(owner, now)
	}
	return nil
}

// remove takes a row and those behind it in its aggregate back from the publisher. They stay unpublished.
func (w *worker) remove(r *ordered.Row) {
	w.waiting[ownerOf(inflight.Of(r)).aggregate] = true
	for _, behind := range w.publisher.Remove(r) {
		w.publisher.MarkDone(behind)
	}
}
