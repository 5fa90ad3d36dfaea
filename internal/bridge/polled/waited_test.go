package polled

import (
	"testing"
	"time"
)

func TestOneRowThatStaysKeepsTheBacklogOld(t *testing.T) {
	for _, stays := range []int64{1, 2, 3} {
		var seen turnover
		seen.observe([]int64{3, 1, 2}, time.Unix(1, 0))
		seen.observe([]int64{4, stays, 5}, time.Unix(2, 0))
		if !seen.since.IsZero() {
			t.Errorf("row %d is still pending, but counts as new since %v", stays, seen.since)
		}
	}
}
