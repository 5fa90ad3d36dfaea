package ordered

import "github.com/tidegate-cdc/tidegate/internal/process/prefetch"

// prefetchNext prefetches the message that is sent next. It also prefetches the two children of the heap's root, because one of them is
// sent after that.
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
