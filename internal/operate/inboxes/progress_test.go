package inboxes

import (
	"testing"
	"time"
)

func TestRetryWaitsLongerOnlyForRetriedEventsThatMove(t *testing.T) {
	for name, c := range map[string]struct {
		extend bool
		counts func(second int) (open, untried int)
		ends   int
		moving bool
	}{
		"nothing moves":           {true, func(int) (int, int) { return 100, 0 }, 30, false},
		"successors drain":        {true, func(s int) (int, int) { return 0, 1000 - s }, 30, true},
		"successors get stuck":    {true, func(s int) (int, int) { return 0, 1000 - min(s, 5) }, 30, false},
		"retried ones drain":      {true, func(s int) (int, int) { return max(100-s, 0), 1000 - s }, 130, true},
		"retried ones get stuck":  {true, func(s int) (int, int) { return max(100-s, 50), 0 }, 80, false},
		"a fixed time":            {false, func(s int) (int, int) { return 100 - s, 0 }, 30, true},
		"no successor has passed": {false, func(s int) (int, int) { return 1 - s/20, s / 20 }, 30, false},
	} {
		p := newProgress(Timeout{30 * time.Second, c.extend}, time.Unix(0, 0), 100)
		for second := 0; ; second++ {
			now := time.Unix(int64(second), 0)
			open, untried := c.counts(second)
			p.record(now, open, untried)
			if !p.expired(now) {
				continue
			}
			if second != c.ends || p.moving(now) != c.moving {
				t.Errorf("%s: ends after %d s, moving: %t; want %d s, %t", name, second, p.moving(now), c.ends, c.moving)
			}
			break
		}
	}
}
