package ordered

import "time"

// destination holds what waits for one stream. Each stream has its own window, so that one that refuses messages slows no other.
type destination struct {
	window   window
	ready    queueHeap // queues whose first row is ready to be sent
	retry    queueList // queues whose first row was sent before; they go first
	inFlight int
	batched  int // of those, the rows in batches
	pace     pace
	alone    int // how many more rows are sent as single messages although pace.gathers is set: see collect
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
			p.next(q)
		}
		q = behind
	}
}

// mayPass reports whether r may be sent although MaxUncovered is reached. No checkpoint can make room while the oldest row waits for
// a consumer, or for another stream that refuses messages, so rows may then be sent up to MaxAhead. The rows that they have
// overtaken stay exempt afterwards. Otherwise each of those would need a checkpoint of its own.
func (p *Publisher) mayPass(r *Row) bool {
	t := &p.tracker
	oldest := t.oldest()
	stalled := oldest != nil && (oldest.acks != r.acks && oldest.acks.refuses() || oldest.queue != nil && oldest.queue.in == &p.noConsumer)
	if stalled && t.uncovered < p.opts.MaxAhead {
		p.passed = max(p.passed, r.ord+1)
	}
	return r.ord < p.passed
}
