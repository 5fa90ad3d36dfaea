package testkit

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSlowdownFollowsTheLoadAtOnce(t *testing.T) {
	for loadavg, want := range map[string]float64{
		"":                           1,
		"0.10 9.00 9.00 1/178 13079": 1,
		"6.00 1.00 1.00 1/178 13079": 3,
		"0.10 0.10 0.10 8/178 13079": 4,
		"99.0 1.00 1.00 1/178 13079": 6,
	} {
		if got := slowdownAt(loadavg, 2); got != want {
			t.Errorf("%q on two cores: %v, want %v", loadavg, got, want)
		}
	}
}

func TestWaitEndsOnlyAfterAStandstill(t *testing.T) {
	for name, c := range map[string]struct {
		left    func(seconds int) int
		drained bool
	}{
		"slow progress":  {func(s int) int { return 100 - s }, true},
		"no progress":    {func(int) int { return 100 }, false},
		"progress stops": {func(s int) int { return max(100-s, 50) }, false},
		"back and forth": {func(s int) int { return 100 + s%2 }, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			drained := Drained(2*time.Second, func() int { return c.left(int(time.Since(began).Seconds())) })
			if took := time.Since(began); drained != c.drained || took < 2*time.Second {
				t.Errorf("%s: drained is %v after %v", name, drained, took)
			}
		})
	}
}
