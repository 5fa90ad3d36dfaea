package ordered

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	minBackoff = 50 * time.Millisecond
	maxBackoff = 3 * time.Second
)

// window limits how many messages may be in flight. After a failure it is one message, sent after a jittered delay that doubles
// with each failure. Each success of a message that was sent since then widens the window by one, so that it doubles with each
// round trip up to its full size.
type window struct {
	size int
	// epoch counts the failures that have reset the window. A row remembers the epoch in which it was sent.
	epoch     uint32
	backoff   time.Duration
	notBefore time.Time

	// reason names the last failure, until a message succeeds.
	reason string
	// since is the time of the first failure after the last success.
	since time.Time
}

// failed records that r was refused. If r was sent before the last failure, it shows nothing new and is ignored.
func (w *window) failed(r *Row, reason string, now time.Time) {
	if r.epoch == w.epoch {
		w.backOff(reason, now)
	}
}

// backOff reduces the window to one message, which waits for the next longer delay.
func (w *window) backOff(reason string, now time.Time) {
	w.epoch++
	w.size = 1
	w.backoff = retry.Backoff{First: minBackoff, Max: maxBackoff}.Next(w.backoff)
	w.notBefore = now.Add(retry.Jitter(w.backoff, 50, 100))
	if w.reason == "" {
		w.since = now
	}
	w.reason = reason
}

// succeeded widens the window, up to limit. A row that was sent before the last failure does not show that the stream has recovered.
func (w *window) succeeded(r *Row, limit int) {
	if r.epoch != w.epoch {
		return
	}
	if w.size >= limit && w.reason == "" {
		return
	}
	w.size = min(w.size+1, limit)
	w.backoff, w.notBefore = 0, time.Time{}
	w.reason, w.since = "", time.Time{}
}
