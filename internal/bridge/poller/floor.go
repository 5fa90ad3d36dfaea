package poller

import (
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

// floor is the order value at which the workers of an instance begin their search for partitions with due rows. It only saves time.
// Published rows leave dead index entries, which vacuum cannot remove while an old snapshot is open. With 400,000 of them, a search from the
// beginning took ninety times as long.
//
// New rows can appear below the floor: they commit late, a sequence is restarted, or the application chooses the values. Two rules keep
// them from being missed. A batch always reads its partitions from the beginning. And some searches ignore the floor: the quicker such a
// search is, the sooner the next one follows (see searched). The workers share it, under mu.
type floor struct {
	mu sync.Mutex
	// orderValue is the floor itself: the order value of the oldest due row that the last search has found. If the outbox is quiet (see
	// quietAfter), it is newest.
	orderValue int64
	// until is when the floor stops applying. The first search after that begins at the lowest order value.
	until time.Time

	// newest is the highest order value that a batch has read since the outbox was last quiet. It becomes the floor when the outbox is
	// quiet again. readAt is when a batch last had rows, from which the quiet time is counted.
	newest int64
	readAt time.Time

	// quickest is how long the quickest of all searches took, and lastFull how long the last one without the floor took. Their difference
	// estimates how much time the dead index entries cost.
	quickest, lastFull time.Duration
}

const (
	lowest = outboxsql.Lowest
	// After a search from the beginning, later searches use the floor for floorFactor times as long as that search took, but for at most
	// floorAtMost. So the slow searches take about a tenth of the time.
	floorFactor = 10
	floorAtMost = 5 * time.Second
	// An outbox is quiet if it has had no row for quietAfter. Searches from the beginning are then rarer still. The floor applies for
	// quietFactor times the time that dead index entries add to such a search, but for at most half of the time since the last row. The
	// second limit bounds the delay of a row that commits late, below the floor: it is less than the time for which its transaction was
	// open.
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

// searched updates the floor after a search. heads holds the first order value of each partition that was found, the lowest first, and
// that lowest value becomes the floor.
//
// applied says whether the search has used the floor. If it has not, its duration decides how long the next ones may. For example,
// after a search that took 30 ms and found rows, they use the floor for 300 ms.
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
		deadEntriesCost := min(took, f.lastFull) - 3*f.quickest // the quicker of two, because one may only have waited for a core
		f.orderValue = f.newest
		appliesFor = max(appliesFor, min(quietFactor*deadEntriesCost, quiet/2))
	}
	if applied {
		return
	}
	f.lastFull = took
	if !f.until.IsZero() { // zero means that reset was called during the search, and the next one must ignore the floor too
		f.until = now.Add(min(appliesFor, floorAtMost))
	}
}

// isSlow reports whether the last search without the floor took slowSearch longer than the quickest, or too long to travel with others.
func (f *floor) isSlow() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.lastFull-f.quickest >= slowSearch || f.lastFull >= pgsession.ApartTimeout
}

// read records the order value of a batch's last row. After a quiet time, it also makes the next search ignore the floor, because the same
// transaction may have written rows below it.
func (f *floor) read(orderValue int64, now time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if now.Sub(f.readAt) >= quietAfter {
		f.newest, f.until = orderValue, time.Time{}
	}
	f.newest, f.readAt = max(f.newest, orderValue), now
}

// reset makes the next search begin at the lowest order value. Call it if rows below the floor may have become due, as after the
// release of a parked row.
func (f *floor) reset() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.until = time.Time{}
}
