package inflight

import (
	"slices"
	"sync"
	"sync/atomic"
)

// Queue passes items from one goroutine to another in order. Put never blocks: a writer that can pause does so while the queue is
// long. The reader takes all items at once: the busier it is, the larger are its batches and the fewer the wake-ups.
type Queue struct {
	mu    sync.Mutex
	items []Item
	long  atomic.Bool
	// Ready holds a value while items may be waiting.
	Ready chan struct{}
	// Taken is called when the items of a long queue were taken.
	Taken func()
	// LongAt is the number of items at which the queue is long. It must not change once the queue is in use.
	LongAt int
}

// NewQueue returns an empty queue.
func NewQueue() *Queue { return &Queue{Ready: make(chan struct{}, 1), Taken: func() {}, LongAt: long} }

// long is the usual LongAt. It keeps the reader busy while the queue is refilled.
const long = 512

// Long reports whether the reader is far behind, so that more items would only fill memory.
func (q *Queue) Long() bool { return q.long.Load() }

// Put appends copies of items. A milestone at their start is merged into one at the end of the queue.
func (q *Queue) Put(items ...Item) {
	if len(items) == 0 {
		return
	}
	q.mu.Lock()
	first := len(q.items) == 0
	if items[0].Row == nil {
		q.items = AppendMilestone(q.items, items[0].Milestone, items[0].LastCommit)
		items = items[1:]
	}
	q.items = append(q.items, items...)
	q.long.Store(len(q.items) >= q.LongAt)
	q.mu.Unlock()
	if first {
		q.wakeReader()
	}
}

// PutBack returns copies of the last items that were taken. They come before all others again.
func (q *Queue) PutBack(items []Item) {
	if len(items) == 0 {
		return
	}
	q.mu.Lock()
	q.items = slices.Insert(q.items, 0, items...)
	q.long.Store(len(q.items) >= q.LongAt)
	q.mu.Unlock()
	q.wakeReader()
}

func (q *Queue) wakeReader() {
	select {
	case q.Ready <- struct{}{}:
	default:
	}
}

// Take returns all waiting items. The queue continues with the memory of spare, which is cleared. spare is nil, or an earlier result that
// the caller no longer uses.
func (q *Queue) Take(spare []Item) []Item {
	clear(spare)
	q.mu.Lock()
	out := q.items
	q.items = spare[:0]
	wasLong := q.long.Swap(false)
	q.mu.Unlock()
	if wasLong {
		q.Taken()
	}
	return out
}
