package ordered

import "time"

// Reserve takes over a row like Add, but does not send it. No checkpoint covers this row, or rows that are reserved or added
// later, until it is stored after Enqueue, or MarkDone is called.
func (p *Publisher) Reserve(r *Row) {
	r.acks = p.tracker.acksOf(r.Stream)
	r.ord = p.tracker.add(r)
}

// Enqueue queues a reserved row for sending, behind all rows of its aggregate that were enqueued or added before.
func (p *Publisher) Enqueue(r *Row, now time.Time) { p.enqueue(r, now) }

// MarkDone lets checkpoints cover a reserved row that will not be sent, or not again.
func (p *Publisher) MarkDone(r *Row) {
	r.Done = true
	p.tracker.finish(r)
	r.acks = nil
}

// Remove removes the row for which Ack or Tick returned an error from its queue, and all rows that wait behind it. It returns
// them in order. They are then reserved. Call Enqueue or MarkDone for each, or the checkpoint stops at them.
func (p *Publisher) Remove(r *Row) []*Row {
	if p.broken != nil && p.broken.Row == r {
		p.broken = nil
	}
	q := r.queue
	rows := make([]*Row, 0, q.rows)
	for q.head != nil {
		first := q.pop()
		first.queue = nil
		rows = append(rows, first)
	}
	p.waiting -= len(rows)
	p.removeQueue(q)
	return rows
}

// finish lets checkpoints cover a row that its stream does not have.
func (t *ackTracker) finish(r *Row) {
	t.at(r.ord).row = nil
	t.advance()
}
