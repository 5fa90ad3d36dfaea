package service

import (
	"context"
	"sync"
	"time"
)

// rounds lets a request for /status start the next round of a background check early, and wait for it.
type rounds struct {
	// again requests a round. It has room for one request.
	again chan struct{}

	mu sync.Mutex
	// at is when the last round ended.
	at time.Time
	// slow is set if the present round has outlasted a refresh, so that no request waits for it.
	slow bool
	// next is closed when the next round ends.
	next chan struct{}
}

func newRounds() rounds { return rounds{next: make(chan struct{}), again: make(chan struct{}, 1)} }

// refreshAfter is the age at which refresh requests a new round, and how long it waits for that.
const refreshAfter = time.Second

// refresh requests a new round if the last one is old, and waits until a round ends, for refreshAfter at most. After a wait in vain, further
// calls return at once until that round has ended. So the caller may still read old results.
func (r *rounds) refresh(ctx context.Context) {
	r.mu.Lock()
	next := r.next
	old := time.Since(r.at) >= refreshAfter && !r.slow
	r.mu.Unlock()
	if !old {
		return
	}
	r.outdated()
	ctx, cancel := context.WithTimeout(ctx, refreshAfter)
	defer cancel()
	select {
	case <-next:
	case <-ctx.Done():
		r.mu.Lock()
		defer r.mu.Unlock()
		r.slow = r.next == next
	}
}

// outdated requests a new round at once.
func (r *rounds) outdated() {
	select {
	case r.again <- struct{}{}:
	default: // already requested
	}
}

// await returns true when a round is requested or the interval has passed, and false when ctx ends.
func (r *rounds) await(ctx context.Context, interval time.Duration) bool {
	select {
	case <-r.again:
	case <-time.After(interval):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

// finish ends a round.
func (r *rounds) finish() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.at = time.Now()
	r.slow = false
	close(r.next)
	r.next = make(chan struct{})
}
