package inflight

import (
	"context"
	"sync/atomic"
	"time"
)

// Budget is the memory limit of rows, from the socket to their acknowledgement. It is full when the limit is reached. The size of
// the next row does not count, so a row of any size is admitted, and at most the limit plus one row is held.
type Budget struct {
	// Limit is in bytes.
	Limit int64
	// Freed is called when the memory in use falls below the limit again.
	Freed func()
	// Finished holds a value after a row was finished.
	Finished chan struct{}

	used atomic.Int64
	// ahead counts the unfinished rows that were passed to the loop.
	ahead atomic.Int64
}

// NewBudget returns a budget of limit bytes.
func NewBudget(limit int64) *Budget {
	return &Budget{Limit: limit, Freed: func() {}, Finished: make(chan struct{}, 1)}
}

// Used returns the bytes that rows hold.
func (b *Budget) Used() int64 { return b.used.Load() }

// InLoop returns how many rows were passed to the loop and are not finished.
func (b *Budget) InLoop() int64 { return b.ahead.Load() }

// Add adds to the bytes in use.
func (b *Budget) Add(n int64) { b.used.Add(n) }

// Grow adds what the row holds beyond Pub.Size to both Pub.Size and the budget. It returns the difference in bytes.
func (b *Budget) Grow(r *Row) int64 {
	extra := r.Memory() - r.Pub.Size
	if extra <= 0 {
		return 0
	}
	r.Pub.Size += extra
	b.Add(extra)
	return extra
}

// Full reports whether the limit is reached.
func (b *Budget) Full() bool { return b.used.Load() >= b.Limit }

// AddInLoop counts the rows in items as passed to the loop.
func (b *Budget) AddInLoop(items []Item) {
	var n int64
	for i := range items {
		if items[i].Row != nil {
			n++
		}
	}
	b.ahead.Add(n)
}

// Finish returns the memory of one finished row. size is its Pub.Size. It is called exactly once for each row that AddInLoop has counted.
func (b *Budget) Finish(size int64) {
	after := b.used.Add(-size)
	b.ahead.Add(-1)
	if after < b.Limit && after+size >= b.Limit {
		b.Freed()
	}
	select {
	case b.Finished <- struct{}{}:
	default:
	}
}

// Wait blocks while the budget is full or q is long.
func (b *Budget) Wait(ctx context.Context, q *Queue) error {
	if !b.Full() && !q.Long() {
		return ctx.Err()
	}
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	for b.Full() || q.Long() {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-poll.C:
		}
	}
	return nil
}
