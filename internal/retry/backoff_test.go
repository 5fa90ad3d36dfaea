package retry

import (
	"math"
	"testing"
	"time"
)

func TestPausesGrowUpToTheirLimit(t *testing.T) {
	for backoff, pauses := range map[Backoff][]time.Duration{
		{First: 50, Max: 3000}:              {50, 100, 200, 400, 800, 1600, 3000, 3000},
		{First: 100, Max: 60000, Factor: 4}: {100, 400, 1600, 6400, 25600, 60000, 60000},
		{First: 7, Max: 5}:                  {5, 5},
	} {
		var pause time.Duration
		for i, want := range pauses {
			pause = backoff.Next(pause)
			if pause != want || backoff.After(i) != want {
				t.Errorf("%+v, pause %d: Next returns %v and After %v, want %v", backoff, i, pause, backoff.After(i), want)
			}
		}
		if got := backoff.After(math.MaxInt); got != backoff.Max {
			t.Errorf("%+v ends at %v", backoff, got)
		}
	}
}

func TestJitterFillsItsRange(t *testing.T) {
	shortest, longest := time.Hour, time.Duration(0)
	for range 1000 {
		d := Jitter(8, 75, 125)
		shortest, longest = min(shortest, d), max(longest, d)
	}
	if shortest != 6 || longest != 9 {
		t.Errorf("from %d to %d, want from 6 to below 10", shortest, longest)
	}
	if d := Jitter(0, 50, 100); d != 0 {
		t.Errorf("no pause becomes %v", d)
	}
}
