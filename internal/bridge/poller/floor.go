package poller

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// floor is the order value from which a poller searches for partitions with due rows. Beginning there skips the dead index entries
// of published rows, which vacuum cannot remove while an old snapshot is open. With 400,000 of them, the search took ninety times as
// long.
//
// New rows can appear below the floor: they commit late, a sequence is restarted, or the application chooses the values. So a locked
// partition is always read from its beginning, and the search ignores the floor as often as it can afford to. That is nearly always,
// unless there are many dead entries.
type floor struct {
	orderValue int64     // of the oldest due row in the partitions that were locked last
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
