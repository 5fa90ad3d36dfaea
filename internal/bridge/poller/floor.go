package poller

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// floor is the place from which a poller looks for partitions that have work. It skips dead index entries: with 400,000 of them, which
// an old snapshot keeps from being removed, the search took ninety times as long.
//
// Rows can appear below any place: they commit late, a sequence starts again, or the application chooses the values. So a locked partition
// is always read from its beginning, and the search ignores the floor as often as it can afford to, which is nearly always unless there
// are many dead entries.
type floor struct {
	orderValue int64     // the head of the oldest partition that was locked last
	until      time.Time // when the next search ignores it
}

const (
	lowest = outboxsql.Lowest
	// After a search without the floor, it applies for floorFactor times as long as that took, and at most for floorAtMost.
	floorFactor = 10
	floorAtMost = 5 * time.Second
)

func (f *floor) applies(now time.Time) bool { return now.Before(f.until) }

// searchedAll records that a search without the floor has just ended.
func (f *floor) searchedAll(began time.Time) {
	f.until = time.Now().Add(min(floorFactor*time.Since(began), floorAtMost))
}

// reset makes the next search ignore the floor, for example because parked rows were released.
func (f *floor) reset() { f.until = time.Time{} }
