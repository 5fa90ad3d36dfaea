package ordered

import (
	"time"

	"github.com/tidegate-cdc/tidegate/publish"
)

// pump sends rows until nothing more may be sent. It is safe to call after any change of state. A queue whose first row the stream would
// drop moves to noConsumer instead.
func (p *Publisher) pump(now time.Time) {
	for !p.halted && p.uncertain == "" && p.broken == nil {
		q := p.pick(now)
		if q == nil {
			return
		}
		busy := q.ready && p.isBusy(q)
		if busy && p.opts.MaxInFlight-p.inFlight.rows < min(p.batchable(q), q.head.acks.pace.fullBatch()) {
			return // batches that filled every gap in the window would become smaller and smaller
		}

		keeps := q.head.Stream.Keeps(q.head.Outgoing().Subject)
		d := q.head.acks
		if busy && keeps {
			p.sendBatch(p.collect(q), now)
			continue
		}

		if q.ready {
			d.ready.remove(q)
		} else {
			q.in.remove(q)
		}
		d.forcedSingles = max(0, d.forcedSingles-1)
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

// pick returns the queue whose first row is sent next, nil if none may be. Rows that were sent before go first. The queue stays in its list
// or heap. A retry that needs a new look-up stops all streams: pick returns nil, and makes the publisher uncertain once nothing is in
// flight.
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
			if p.needsNewLookUp(again.head, now) {
				if p.inFlight.first == nil { // else Resolve would send again what the stream stores just after the tail was read
					p.becomeUncertain(publish.ReasonStale)
				}
				return nil
			}
			q = again
			break
		}
		first := p.admitted(d)
		if first == nil || p.mustWait(first) {
			continue
		}
		if q == nil || first.head.rank() < q.head.rank() {
			q = first
		}
	}

	if q == nil || p.exceedsBytes(q.head) {
		return nil
	}
	return q
}

// exceedsBytes reports whether r has to wait for MaxInFlightBytes. While nothing is in flight, a row of any size may be sent.
func (p *Publisher) exceedsBytes(r *Row) bool {
	return p.inFlight.rows > 0 && p.inFlight.bytes+r.Size > p.opts.MaxInFlightBytes
}

// admitted returns the queue whose first row may be sent for the first time. MaxUncovered limits this, so that a restart does not
// have too much to read. The row that the checkpoint waits for may still be sent when others have to wait, because nothing else
// would let the checkpoint advance. The result is nil if d has no such queue.
func (p *Publisher) admitted(d *streamAcks) *aggregateQueue {
	if first := d.ready.first(); first == nil || p.tracker.hasRoom() || p.mayExceedUncovered(first.head) {
		return first
	}
	r := p.tracker.oldest()
	switch {
	case r == nil:
		return nil
	case r.queue == nil: // the oldest row is only reserved
		return d.anyOutOfOrder()
	case r.queue.ready && r.queue.head.acks == d && p.tracker.hasRoomForOldest():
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

// begin records that a row is about to be sent. The row is in flight from here on. The caller has taken its queue out of the ready heap or
// the retry list.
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

// send sends r as a single message. An error of the client stops all sending: until Resolve if it is transient, and otherwise until Remove.
func (p *Publisher) send(r *Row, now time.Time) {
	p.begin(r, now)
	err := p.sender.PublishMsg(p.out.fill(r.Outgoing(), p.inFlight.replyTo(r)))
	if err == nil {
		return
	}
	class, reason := publish.Classify(err)
	if class == publish.Transient {
		p.becomeUncertain(reason)
		return
	}
	p.takeOutOfFlight(r)
	p.broken = &SendError{Row: r, Err: err}
}
