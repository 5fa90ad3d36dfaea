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
	alone    int // this many more rows are sent alone, although the stream gathers
}

func (d *destination) hasWork() bool {
	return d.inFlight > 0 || d.retry.first != nil || d.ready.first() != nil
}

// refuses reports whether rows wait for the stream, and none was stored since the last failure.
func (d *destination) refuses() bool { return d.window.reason != "" && d.hasWork() }

// releaseEvery is the interval at which held queues are examined.
const releaseEvery = 250 * time.Millisecond

// releaseHeld continues with the queues whose first row has a consumer now.
func (p *Publisher) releaseHeld(now time.Time) {
	if p.held.first == nil || now.Before(p.releaseAt) {
		return
	}
	p.releaseAt = now.Add(releaseEvery)
	for la := p.held.first; la != nil; {
		behind := la.next
		if la.head.Stream.Keeps(la.head.Outgoing().Subject) {
			p.held.remove(la)
			p.next(la)
		}
		la = behind
	}
}

// mayPass reports whether r may be sent beyond MaxUncovered. It may while the oldest row waits for a consumer or for another stream,
// because no checkpoint can make room then. Rows that were passed may too, or each of them would need a checkpoint of its own.
func (p *Publisher) mayPass(r *Row) bool {
	t := &p.tracker
	oldest := t.oldest()
	stalled := oldest != nil && (oldest.acks != r.acks && oldest.acks.refuses() || oldest.queue != nil && oldest.queue.in == &p.held)
	if stalled && t.uncovered < p.opts.MaxAhead {
		p.passed = max(p.passed, r.ord+1)
	}
	return r.ord < p.passed
}
