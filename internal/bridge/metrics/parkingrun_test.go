package metrics

import (
	"testing"
	"time"
)

func TestParkingRunLastsFromItsFirstRowToItsLast(t *testing.T) {
	const stores = -1
	for name, c := range map[string]struct {
		eachMinute []int
		want       time.Duration
	}{
		"rows keep being parked":     {[]int{0, stores, 1, 2, 2, 3, 3}, 3 * time.Minute},
		"one burst":                  {[]int{0, 50, 50, 50}, 0},
		"rows of an earlier process": {[]int{7, 7, 7, 8}, 0},
		"an event is stored":         {[]int{0, 1, 2, stores}, 0},
		"others flow":                {[]int{0, 1, stores, 2, stores, 3}, 0},
		"rows are discarded":         {[]int{0, 1, 2, 1}, 0},
	} {
		m := New("s")
		now := time.Now()
		for _, held := range c.eachMinute {
			now = now.Add(time.Minute)
			if held == stores {
				m.CountStored([]byte("Placed"))
				continue
			}
			m.ParkingRun.Observe(held, now)
		}
		if got := m.ParkingRun.Length(); got != c.want {
			t.Errorf("%s: got %v, want %v", name, got, c.want)
		}
	}
}
