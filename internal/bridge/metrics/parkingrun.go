package metrics

import (
	"sync"
	"sync/atomic"
	"time"
)

// ParkingRun measures for how long rows have kept being parked while none was stored. It is safe for concurrent use.
type ParkingRun struct {
	// stored is set if an event was stored since the last call of Observe.
	stored atomic.Bool

	mu sync.Mutex
	// held is the last number of rows, if known is set.
	held  int
	known bool
	// first and last are when that number has risen in this run.
	first, last time.Time
	// storedBefore is set if an event was stored before the last call of Observe.
	storedBefore bool
}

// Observe takes the number of rows that are parked, or wait behind one. The run ends if it falls, or if an event was stored since the last call.
// A rise begins or extends a run, except at the first call.
func (r *ParkingRun) Observe(held int, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()

	stored := r.stored.Swap(false)
	r.storedBefore = r.storedBefore || stored
	if stored || held < r.held {
		r.first, r.last = time.Time{}, time.Time{}
	}
	if r.known && held > r.held {
		if r.first.IsZero() {
			r.first = now
		}
		r.last = now
	}
	r.held, r.known = held, true
}

// Length returns the time from the first to the last row of the run. It does not grow while no row arrives.
func (r *ParkingRun) Length() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()

	if r.stored.Load() {
		return 0
	}
	return r.last.Sub(r.first)
}

// NoneStored reports whether no event was ever stored. A run may then have begun in an earlier process.
func (r *ParkingRun) NoneStored() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.storedBefore && !r.stored.Load()
}

// CountStored counts an event that a stream has stored. Only one goroutine at a time may call it.
func (m *Metrics) CountStored(eventType []byte) {
	m.EventType(eventType).Inc()
	m.ParkingRun.stored.Store(true)
}
