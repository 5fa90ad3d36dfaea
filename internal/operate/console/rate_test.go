package console

import (
	"math"
	"testing"
	"time"
)

func TestRateOfRareEventsIsThatOfTheLastMinute(t *testing.T) {
	var rare trickle
	now := time.Unix(0, 0)
	for n := range 18 {
		rare.add(now)
		now = now.Add(20 * time.Second)
		if got, want := rare.steady(now, 0), []float64{0.02, 0.03, 0.05}[min(n, 2)]; got != want {
			t.Errorf("after %d events: got %v, want %v", n+1, got, want)
		}
	}
	if got := rare.steady(now, 40); got != 40 {
		t.Errorf("a burst shows as %v", got)
	}
	if got := rare.steady(now, math.NaN()); !math.IsNaN(got) {
		t.Errorf("an unknown rate shows as %v", got)
	}
	if got := rare.steady(now.Add(time.Minute), 0); got != 0 {
		t.Errorf("after a quiet minute: %v", got)
	}
	for range 1000 {
		rare.add(now)
	}
	if got := rare.steady(now, 0); got != 0 {
		t.Errorf("a busy source that has stopped shows %v", got)
	}
}
