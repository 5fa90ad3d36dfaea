package poller

import (
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// floor is the order value at which the workers of an instance begin their search for partitions with due rows. It only saves time.
// Published rows leave dead index entries, which vacuum cannot remove while an old snapshot is open. With 400,000 of them, a search from the
// beginning took ninety times as long.
//
// New rows can appear below the floor: they commit late, a sequence is restarted, or the application chooses the values. Two rules keep
// them from being missed. A batch always reads its partitions from the beginning. And some searches ignore the floor: the quicker such a
// search is, the sooner the next one follows (see searched).
type floor struct {
	mu sync.Mutex
	// orderValue is that of the oldest due row that the last search has found, or newest if the outbox is quiet.
	orderValue int64
	// until is the time from which the next search ignores the floor.
	until time.Time

	// newest is the highest order value that was read since the outbox was last quiet.
	newest int64
	readAt time.Time

	// quickest is how long the quickest of all searches took, and lastFull how long the last one without the floor took.
	quickest, lastFull time.Duration
}

const (
	lowest = outboxsql.Lowest
	// After a search without the floor, it applies for floorFactor times as long as that took, and at most for floorAtMost.
	floorFactor = 10
	floorAtMost = 5 * time.Second
	// An outbox without a row for quietAfter is quiet. The floor then applies longer: for quietFactor times the time that dead entries add to
	// a search, but for at most half of the time since the last row. So a row that commits late is delayed by less than its transaction has
	// been open.
	quietAfter  = time.Second
	quietFactor = 2000
)

// next returns the floor, and whether the caller's search is to use it. A search without the floor may be slow, so only one worker at a
// time makes one. After a result of false, the others get true until the caller calls searched, or floorAtMost has passed.
func (f *floor) next(now time.Time) (orderValue int64, applies bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now.Before(f.until) {
		return f.orderValue, true
	}
	f.until = now.Add(floorAtMost)
	return lowest, false
}

// searched records a search. heads holds the first order value of each partition that it has found, the lowest first.
// applied says whether it has used the floor. A search without it decides how long the floor applies next: for example for 300 ms,
// if it took 30 ms and found rows.
func (f *floor) searched(applied bool, heads []int64, began, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	took, quiet := now.Sub(began), now.Sub(f.readAt)
	if f.quickest == 0 || took < f.quickest {
		f.quickest = took
	}
	appliesFor := floorFactor * took
	if len(heads) > 0 {
		f.orderValue = heads[0]
	} else if quiet >= quietAfter {
		deadEntriesCost := min(took, f.lastFull) - 3*f.quickest // one slow search may only have waited for a core
		f.orderValue = f.newest
		appliesFor = max(appliesFor, min(quietFactor*deadEntriesCost, quiet/2))
	}
	if applied {
		return
	}
	f.lastFull = took
	if !f.until.IsZero() { // else it was reset meanwhile
		f.until = now.Add(min(appliesFor, floorAtMost))
	}
}

// read records the order value of a batch's last row. After a quiet time, it also makes the next search ignore the floor, because the same
// transaction may have written rows below it.
func (f *floor) read(orderValue int64, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now.Sub(f.readAt) >= quietAfter { // its neighbours may be below the floor
		f.newest, f.until = orderValue, time.Time{}
	}
	f.newest, f.readAt = max(f.newest, orderValue), now
}

// reset makes the next search ignore the floor, for example because parked rows were released.
func (f *floor) reset() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.until = time.Time{}
}
