package poller

import (
	"testing"
	"time"
)

func TestSearchesBelowTheFloorAreRareOnlyWhileTheyAreCostly(t *testing.T) {
	const floored = time.Millisecond
	for full, want := range map[time.Duration][2]int{floored: {180, 180}, 10 * floored: {12, 20}, 200 * floored: {10, 20}} {
		f, began, searches := &floor{orderValue: lowest, newest: lowest}, time.Now(), 0
		f.searched(true, []int64{1}, began, began.Add(floored))
		f.read(30_000, began)
		for n := range 180 { // three pollers, for a minute
			now, took := began.Add(time.Duration(n)*time.Second/3), floored
			from, applies := f.next(now)
			if !applies {
				took, searches = full, searches+1
			} else if n > 5 && from != 30_000 {
				t.Fatalf("the floor of a quiet outbox is %d", from)
			}
			f.searched(applies, nil, now, now.Add(took))
		}
		if searches < want[0] || searches > want[1] {
			t.Errorf("%d searches of %v, want %v", searches, full, want)
		}
	}
}

func TestAnOutboxWhoseSearchesAreAllSlowIsSlow(t *testing.T) {
	for took, want := range map[time.Duration]bool{200 * time.Millisecond: false, 2 * time.Second: true} {
		f, began := &floor{orderValue: lowest, newest: lowest}, time.Now()
		f.searched(false, nil, began, began.Add(took))
		if f.isSlow() != want {
			t.Errorf("after a first search of %v: slow is %t", took, !want)
		}
	}
}
