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
//   - the cause of ctx, a loss of the stream, or any other error, which all end the session, as errUnknownOutcome does.
//
// After an error, messages may still be in flight. So send must be called through whileLocked, which waits for them.
func (p *Poller) send(ctx context.Context) error {
	ticker := time.NewTicker(tick)
	defer ticker.Stop()
	underWay, _ := p.publisher.InFlight()
	rows := underWay + p.publisher.Waiting()
	bytes := p.budget.Used()
	p.res.AddInFlight(rows, bytes)
	defer p.res.AddInFlight(-rows, -bytes)

	// Answers may have arrived during a slow look-up. A Tick before they are read would take them for overdue.
	unread := 0
	if p.lookup != nil {
		unread = len(p.acks.C)
	}

	checked, begun := time.Now(), make(chan struct{}, 1)
	begun <- struct{}{} // rows that the publisher has gathered wait for a Tick
	for !p.publisher.Idle() {
		if ctx.Err() != nil {
			return errorpolicy.FromNATS(context.Cause(ctx))
		}
		var err error
		select {
		case <-ctx.Done():
			return errorpolicy.FromNATS(context.Cause(ctx))
		case m := <-p.acks.C:
			unread--
			err = p.answered(ctx, m)
		case <-p.res.Link.Changed:
		case <-begun:
		case <-ticker.C:
			p.res.Health.Beat()
		}

		now := time.Now()
		if err == nil && unread <= 0 {
			err = p.publisher.Tick(now)
			if unsent := (*ordered.SendError)(nil); errors.As(err, &unsent) {
				err = p.parkOrFail(unsent.Row, err, now)
			}
		}
		if err != nil {
			return err
		}

		// The order of the checks matters. A refused atomic batch can make the publisher uncertain too, but is to end only the batch.
		// Both checks precede errStreamFull and errTimeIsUp, after which publishBatch takes every unacknowledged row for not stored.
		link := p.res.Link.State()
		if link.Fatal != nil {
			return errorpolicy.FromNATS(link.Fatal)
		}
		if p.sender.refused > 0 {
			return errAtomicRefused
		}
		reason, unknown := p.publisher.Uncertain()
		// A stale look-up is the only doubt that this batch can settle itself, by lookUpAgain below.
		outcomeUnknown := unknown && reason != publish.ReasonStale
		if outcomeUnknown || link.Drops != p.drops {
			return errorpolicy.FromNATS(errUnknownOutcome)
		}

		timeIsUp := !p.sendUntil.IsZero() && now.After(p.sendUntil)
		switch why, _, probing := p.publisher.Probing(); {
		case probing && why == publish.ReasonStreamFull:
			return errStreamFull
		case probing && time.Since(checked) > checkEvery: // a deleted stream looks like one without a leader
			if err := p.checkStreams(ctx); publish.IsLoss(err) {
				return err
			}
			checked = time.Now()
		case timeIsUp && !probing && !unknown:
			// This error says that nothing has failed, and the next batch follows at once. So it does not apply while the publisher retries after
			// a failure, or waits for lookUpAgain. batchTimeout bounds those waits.
			return errTimeIsUp
		}
		if sent, _ := p.publisher.InFlight(); unknown && sent == 0 {
			if err := p.lookUpAgain(ctx); err != nil {
				return err
			}
		}
	}
	// The publisher tracks finished rows until a checkpoint covers them. A poller writes none, so it lets the publisher forget them here.
	p.publisher.Covered(p.publisher.Progress().FinishedRows, time.Now())
	return nil
}

// drain stops sending because of cause, and waits for the answers to messages in flight, so that their rows can be marked. It returns cause or a
// more serious error, never nil. endsEarly holds for the result only if every message was answered. The publisher must be replaced afterwards.
func (p *Poller) drain(ctx context.Context, cause error) error {
	p.publisher.Halt()
	timeout := grace
	if errors.Is(cause, errTimeIsUp) { // nothing has failed
		timeout = max(grace, p.res.Config.Publish.AckTimeout)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
	defer cancel()

	// A new error replaces a cause that would end only the batch. A loss replaces any cause.
	fail := func(err error) {
		if err != nil && (endsEarly(cause) || publish.IsLoss(err)) {
			cause = err
		}
	}
	for sent, _ := p.publisher.InFlight(); sent > p.sender.refused; sent, _ = p.publisher.InFlight() {
		select {
		case m := <-p.acks.C:
			fail(p.answered(ctx, m))
		case <-time.After(tick):
			if len(p.acks.C) == 0 && (ctx.Err() != nil || p.res.Link.State().Drops != p.drops) {
				p.res.Conn.Drop() // what the client has not sent yet must not arrive when the partitions are free
				fail(errorpolicy.FromNATS(errUnknownOutcome))
				return cause
			}
		}
	}

	if p.sender.refused > 0 {
		p.res.Metrics.AddRetries(publish.ReasonBatch, uint64(p.sender.refused))
		fail(errAtomicRefused)
	}
	return cause
}

// countRetries adds the publisher's retries since the last call to the metrics. Call it before resetPublisher, which forgets them.
func (p *Poller) countRetries() {
	for reason, n := range p.publisher.Stats().Retries {
		p.res.Metrics.AddRetries(reason, n-p.retries[reason])
		p.retries[reason] = n
	}
}

// answered handles the stream's answer to a message.
func (p *Poller) answered(ctx context.Context, m *nats.Msg) error {
	now := time.Now()
	rows, err := p.publisher.Ack(m, now)
	p.sender.answered(m, len(rows) > 0)
	var duplicate *ordered.DuplicateError
	switch {
	case errors.As(err, &duplicate):
		return p.verifyDuplicate(ctx, duplicate)
	case err != nil && len(rows) == 0:
		return errorpolicy.FromNATS(err)
	case err != nil:
		return p.parkOrFail(rows[0], err, now)
	}
	for _, r := range rows {
		p.stored(r, now)
	}
	return nil
}

// stored records that a stream has a row's message. A row of a table may then be marked. For a write to the bucket, it only calls the row's
// Stored.
func (p *Poller) stored(r *ordered.Row, now time.Time) {
	in := inflight.Of(r)
	if in.Stored != nil {
		in.Stored(r.Seq, now)
	}
	if r.Stream == p.res.Bucket {
		return
	}
	ownerOf(in).finished = true
	p.res.Metrics.Publish.Observe(now.Sub(r.Sent).Seconds())
	if p.showsLatency(in) {
		p.res.Metrics.CommitToAck.Observe(max(0, now.Sub(in.Event.CreatedAt).Seconds()))
	}
	p.counts.Lock()
	p.res.Metrics.CountStored(in.Event.EventType)
	p.counts.Unlock()
	if r.Duplicate {
		p.res.Metrics.Duplicates.Inc()
	} else {
		r.Stream.Acknowledged(publish.Mark{Seq: r.Seq, MsgID: r.Msg.ID}, r.Sent)
	}
}

// showsLatency reports whether a row's created_at can stand in for the time of its commit. It cannot if the row has waited on purpose, or if
// its time zone has to be assumed.
func (p *Poller) showsLatency(r *inflight.Row) bool {
	late := r.Event.Late != "" || ownerOf(r).requested
	if late || p.batch == nil || r.Event.CreatedAt.IsZero() {
		return false
	}
	t := p.batch.described
	return t.Due == "" && !t.CreatedWithoutZone()
}

// verifyDuplicate checks that the message which the stream has under the row's id is the row's own. If another event has used the id,
// the row gets a new one. If the stream has lost the message, the row stays unpublished until the stream has forgotten the id.
func (p *Poller) verifyDuplicate(ctx context.Context, d *ordered.DuplicateError) error {
	same, err := d.Row.Stream.VerifyDuplicate(ctx, d.Seq, &d.Row.Row)
	now := time.Now()
	switch {
	case err != nil && !errors.Is(err, publish.ErrForgotten):
		return errorpolicy.FromNATS(err)
	case same:
		if p.publisher.Confirm(d.Row, d.Seq, now) {
			p.stored(d.Row, now)
		}
	case err == nil && rename(d.Row):
		p.res.Log.Info("message id already used by another event; publishing the row under a new id", "stream", d.Row.Stream.Name, "sequence", d.Seq)
		p.publisher.Again(d.Row, now)
	default:
		// A command shows this wait as its progress, and not once for each row.
		p.res.Log.WarnContext(notice.InResult.Mark(ctx), "row rejected as a duplicate, but its message is not in the stream; retrying after the duplicate window",
			"stream", d.Row.Stream.Name, "sequence", d.Seq, "id", d.Row.Msg.ID, "window", d.Row.Stream.DuplicateWindow)
		p.remove(d.Row)
	}
	return nil
}

// parkOrFail parks a row that the stream or the client has refused permanently. A requested row only gets Unpublishable.
// Any other refusal is returned, as is that of a write to the bucket.
func (p *Poller) parkOrFail(r *ordered.Row, err error, now time.Time) error {
	if class, _ := publish.Classify(err); class != publish.Poison || r.Stream == p.res.Bucket {
		return errorpolicy.FromNATS(fmt.Errorf("publish to %s: %w", r.Msg.Subject, err))
	}
	p.remove(r)
	owner := ownerOf(inflight.Of(r))
	owner.Unpublishable = err
	if !owner.requested {
		p.park(owner, now)
	}
	return nil
}

// remove takes a row and those behind it in its aggregate back from the publisher. They stay unpublished.
func (p *Poller) remove(r *ordered.Row) {
	p.waiting[ownerOf(inflight.Of(r)).aggregate] = true
	for _, behind := range p.publisher.Remove(r) {
		p.publisher.MarkDone(behind)
	}
}
