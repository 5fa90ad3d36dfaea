package retry

import (
	"cmp"
	"math/rand/v2"
	"time"
)

// Backoff describes pauses that grow with each failure in a row. With First 1 s and Max 5 s, they last 1, 2, 4, 5 and 5 s.
// It has no state: the caller keeps the last pause, or the number of failures.
type Backoff struct {
	First, Max time.Duration
	// Factor is how many times longer a pause is than the one before. The default is 2.
	Factor int
}

// Next returns the pause that follows previous. After 0, that is the first.
func (b Backoff) Next(previous time.Duration) time.Duration {
	longer := previous * time.Duration(cmp.Or(b.Factor, 2))
	return min(max(longer, b.First), b.Max)
}

// After returns the pause that follows so many earlier ones.
func (b Backoff) After(pauses int) time.Duration {
	pause := b.Next(0)
	for ; pauses > 0 && pause < b.Max; pauses-- {
		pause = b.Next(pause)
	}
	return pause
}

// Jitter returns a random duration between two percentages of d, so that clients that failed together do not retry together.
func Jitter(d time.Duration, fromPercent, toPercent int) time.Duration {
	shortest := d * time.Duration(fromPercent) / 100
	longest := d * time.Duration(toPercent) / 100
	return shortest + rand.N(max(longest-shortest, 1))
}
