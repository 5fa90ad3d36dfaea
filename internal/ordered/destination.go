package ordered

import "time"

// destination holds what waits for one stream. Each stream has its own window, so that one that refuses messages slows no other.
type destination struct {
	window window
	// ready holds the queues whose first row is ready to be sent.
	ready queueHeap
	// retry holds the queues whose first row was sent before. They go first.
	retry queueList
	// inFlight counts the rows that were sent and not answered.
	inFlight int
	// batched counts the rows in flight that are part of a batch.
	batched int
	pace    pace
	// forcedSingles is how many more rows are sent as single messages although pace.gathers is set: see collect. It is never negative.
	forcedSingles int
}

func (d *destination) hasWork() bool {
	return d.inFlight > 0 || d.retry.first != nil || d.ready.first() != nil
}

// refuses reports whether rows wait for the stream, and none was stored since the last failure.
func (d *destination) refuses() bool { return d.window.reason != "" && d.hasWork() }

// releaseEvery is the interval at which the queues in Publisher.noConsumer are examined.
const releaseEvery = 250 * time.Millisecond

// resumeWithConsumer continues with the queues whose first row has a consumer now.
func (p *Publisher) resumeWithConsumer(now time.Time) {
	if p.noConsumer.first == nil || now.Before(p.releaseAt) {
		return
	}
	p.releaseAt = now.Add(releaseEvery)
	for q := p.noConsumer.first; q != nil; {
		behind := q.next
		if q.head.Stream.Keeps(q.head.Outgoing().Subject) {
			p.noConsumer.remove(q)
			p.makeReady(q)
		}
		q = behind
	}
}

// mayExceedUncovered reports whether r may be sent although MaxUncovered is reached. No checkpoint can make room while the oldest row waits for
// a consumer, or for another stream that refuses messages, so rows may then be sent up to MaxAhead. The rows that they have
// overtaken stay exempt afterwards. Otherwise each of those would need a checkpoint of its own. For that, the call raises exemptBelow, even
// if r is not sent then.
func (p *Publisher) mayExceedUncovered(r *Row) bool {
	if p.waitsForOthers(p.tracker.oldest(), r.acks) && p.tracker.uncovered < p.opts.MaxAhead {
		p.exemptBelow = max(p.exemptBelow, r.ord+1)
	}
	return r.ord < p.exemptBelow
}

// waitsForOthers reports whether the oldest row is held up by something that does not concern the stream own: a missing consumer, or another
// stream that refuses messages. oldest may be nil.
//
// If so, rows of own may be sent beyond MaxUncovered. A wrong false lets one stream stop all others. A wrong true leaves more messages
// for the next session to read back.
func (p *Publisher) waitsForOthers(oldest *Row, own *streamAcks) bool {
	if oldest == nil {
		return false
	}
	refusedElsewhere := oldest.acks != own && oldest.acks.refuses()
	return refusedElsewhere || p.awaitsConsumer(oldest.queue)
}

// awaitsConsumer reports whether the stream has no consumer for the first row of q, which may be nil.
func (p *Publisher) awaitsConsumer(q *aggregateQueue) bool { return q != nil && q.in == &p.noConsumer }
