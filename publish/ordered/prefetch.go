package ordered

import "github.com/tidegate-cdc/tidegate/internal/process/prefetch"

// prefetchNext prefetches the message of the first queue, and the two queues of which one follows it.
func (h *queueHeap) prefetchNext() {
	for i, q := range h.queues[:min(len(h.queues), 3)] {
		if i == 0 {
			prefetch.Message(q.row.Outgoing())
		} else {
			prefetch.Value(q.row)
			prefetch.Value(q.aggregateQueue)
		}
	}
}

// prefetchAfter prefetches what the next answers will need, once r is answered. Answers usually come in the order of sending.
func (p *Publisher) prefetchAfter(r *Row) {
	if next := r.next; next != nil {
		prefetch.Value(next.queue)
		prefetch.Value(next.behind)
		prefetch.Value(next.next)
		prefetch.Value(p.tracker.at(next.ord))
	}
}
