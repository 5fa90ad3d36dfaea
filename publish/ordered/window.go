package ordered

import (
	"math/rand/v2"
	"time"

	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	minBackoff = 50 * time.Millisecond
	maxBackoff = 3 * time.Second
)

// window limits how many messages may be in flight. After a failure it is one message, sent after a jittered delay that doubles
// with each failure. Each success of a message that was sent since then widens the window by one, so that it doubles with each
// round trip up to its full size.
type window struct {
	size      int
	epoch     uint32 // counts the failures that have reset the window; a row remembers the epoch in which it was sent
	backoff   time.Duration
	notBefore time.Time

	reason string // of the last failure, until a message succeeds
	since  time.Time
}

// failed records that r was refused. If r was sent before the last failure, it shows nothing new and is ignored.
func (w *window) failed(r *Row, reason string, now time.Time) {
	if r.epoch == w.epoch {
		w.slow(reason, now)
	}
}

func (w *window) slow(reason string, now time.Time) {
	w.epoch++
	w.size = 1
	w.backoff = min(max(2*w.backoff, minBackoff), maxBackoff)
	w.notBefore = now.Add(w.backoff/2 + rand.N(w.backoff/2))
	if w.reason == "" {
		w.since = now
	}
	w.reason = reason
}

func (w *window) succeeded(r *Row, limit int) {
	if r.epoch != w.epoch || w.size >= limit && w.reason == "" {
		return
	}
	w.size = min(w.size+1, limit)
	w.backoff, w.notBefore = 0, time.Time{}
	w.reason, w.since = "", time.Time{}
}

// pump sends rows until nothing more may be sent.
func (p *Publisher) pump(now time.Time) {
	for !p.halted && p.uncertain == "" && p.broken == nil {
		q := p.pick(now)
		if q == nil {
			return
		}
		busy := q.ready && p.isBusy(q)
		if busy && p.opts.MaxInFlight-p.inFlight.rows < min(p.batchable(q), p.fullBatch()) {
			return // batches that filled every gap in the window would become smaller and smaller
		}
		keeps, d := q.head.Stream.Keeps(q.head.Outgoing().Subject), q.head.acks
		if busy && keeps {
			p.sendBatch(p.collect(q), now)
			continue
		}
		if q.ready {
			d.ready.remove(q)
		} else {
			q.in.remove(q)
		}
		d.alone = max(0, d.alone-1)
		if keeps {
			p.send(q.head, now)
		} else {
			p.noConsumer.pushBack(q)
		}
	}
}

// batchable returns how many rows a batch that begins with a busy queue could have.
func (p *Publisher) batchable(q *aggregateQueue) int {
	if d := q.head.acks; d.pace.gathers {
		return d.ready.rows
	}
	return q.rows
}

// pick returns the queue whose first row is sent next, nil if none may be. Rows that were sent before go first.
func (p *Publisher) pick(now time.Time) *aggregateQueue {
	if p.inFlight.rows >= p.opts.MaxInFlight {
		return nil
	}
	var q *aggregateQueue
	for _, d := range p.tracker.streams {
		if d.inFlight >= d.window.size || now.Before(d.window.notBefore) {
			continue
		}
		if again := d.retry.first; again != nil {
			if p.stale(again.head, now) {
				if p.inFlight.first == nil { // else Resolve would send again what the stream stores just after the tail was read
					p.markUnknown(publish.ReasonStale)
				}
				return nil
			}
			q = again
			break
		}
		if first := p.admitted(d); first != nil && !p.mustWait(first) && (q == nil || first.head.rank() < q.head.rank()) {
			q = first
		}
	}
	if q == nil || p.inFlight.rows > 0 && p.inFlight.bytes+q.head.Size > p.opts.MaxInFlightBytes {
		return nil
	}
	return q
}

// admitted returns the queue whose first row may be sent for the first time. MaxUncovered limits this, so that a restart does not
// have too much to read. The row that the checkpoint waits for may still be sent when others have to wait, because nothing else
// would let the checkpoint advance.
func (p *Publisher) admitted(d *streamAcks) *aggregateQueue {
	if first := d.ready.first(); first == nil || p.tracker.hasRoom() || p.mayPass(first.head) {
		return first
	}
	r := p.tracker.oldest()
	switch {
	case r != nil && r.queue == nil:
		return d.anyOutOfOrder()
	case r != nil && r.queue.ready && r.queue.head.acks == d && p.tracker.hasRoomForOldest():
		return r.queue
	}
	return nil
}

// anyOutOfOrder returns a ready queue whose first row is OutOfOrder, nil if there is none. Such rows may exceed MaxUncovered while
// the oldest row is only reserved. That row may be waiting for any number of them, and until it is done no checkpoint can make room.
func (d *destination) anyOutOfOrder() *aggregateQueue {
	for _, q := range d.ready.queues {
		if q.head.OutOfOrder {
			return q.aggregateQueue
		}
	}
	return nil
}

// begin records that a row is about to be sent.
func (p *Publisher) begin(r *Row, now time.Time) {
	p.waiting--
	if r.Sent.IsZero() {
		r.Sent = now
		p.tracker.sent(r)
	}
	r.epoch = r.acks.window.epoch
	p.inFlight.add(r, now)
	p.stats.Sent++
}

func (p *Publisher) send(r *Row, now time.Time) {
	p.begin(r, now)
	err := p.sender.PublishMsg(p.out.fill(r.Outgoing(), p.inFlight.replyTo(r)))
	if err == nil {
		return
	}
	class, reason := publish.Classify(err)
	if class == publish.Transient {
		p.markUnknown(reason)
		return
	}
	p.takeOutOfFlight(r)
	p.broken = &SendError{Row: r, Err: err}
}
