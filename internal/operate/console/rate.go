package console

import (
	"math"
	"slices"
	"sync"
	"time"
)

// trickleWindow is the time over which a rate is averaged while events are rare.
const trickleWindow = time.Minute

// trickle measures the rate of rare events. The bridge's rate covers one second and that of the streams five, so both are mostly 0 then.
// It is safe for concurrent use.
type trickle struct {
	mu sync.Mutex
	at []time.Time // of the last events, the oldest first
}

// mostTrickled is the most events in trickleWindow that count as rare.
const mostTrickled = 60

// add records an event.
func (t *trickle) add(at time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.at = append(t.at[max(0, len(t.at)-mostTrickled):], at)
}

// steady returns the average of the last minute if events are rare, and otherwise the rate of the moment. Both are per second.
// rate is that of the moment, and NaN if it is unknown. Older events are dropped.
func (t *trickle) steady(now time.Time, rate float64) float64 {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.at = slices.DeleteFunc(t.at, func(at time.Time) bool { return now.Sub(at) > trickleWindow })
	rare := len(t.at) > 0 && len(t.at) <= mostTrickled
	if !rare || rate > 1 || math.IsNaN(rate) {
		return rate
	}
	return math.Round(100*float64(len(t.at))/trickleWindow.Seconds()) / 100
}
