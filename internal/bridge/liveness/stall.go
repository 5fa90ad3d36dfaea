package liveness

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
)

const (
	// StalledAfter is the longest pause of the process after which it may still send. It is far below any duplicate window that
	// doctor accepts, so messages that a shorter pause has delayed are detected as duplicates.
	StalledAfter = time.Second
	pulseEvery   = 100 * time.Millisecond
)

// StallDetector detects that the process did not run for a while: it was stopped by a signal, or its machine was suspended. By
// then another instance may have taken the slot and published the same rows. So after a stall nothing is written to NATS until
// the session is over and the messages in the client's buffer are dropped.
//
// The stream cannot refuse such late copies. With Nats-Expected-Last-Msg-Id, one refused message stops a replicated stream permanently, and
// expected sequences need a stream with a single publisher.
type StallDetector struct {
	started time.Time
	// beats is set by Watch. Without it nothing counts as a stall.
	beats atomic.Bool
	// last is the time from started to the last beat.
	last atomic.Int64
	// date is the wall clock at the last beat, in Unix nanoseconds.
	date atomic.Int64
	// frozen is true from the beat that finds a stall until the session is over.
	frozen atomic.Bool

	mu sync.Mutex
	// leave ends the current session. It is nil if there is none.
	leave func(error)
	// drop drops the messages in the client's buffer.
	drop func()
}

func NewStallDetector() *StallDetector {
	p := &StallDetector{started: time.Now()}
	p.date.Store(p.started.UnixNano())
	return p
}

// WriteFence returns an error if the process has stalled. The NATS client calls it before each write.
func (d *StallDetector) WriteFence() error {
	if d.frozen.Load() {
		return errorpolicy.ErrStalled
	}
	// After a stall, a write may come before the beat that would find it.
	if d.beats.Load() && d.since() > StalledAfter {
		return errorpolicy.ErrStalled
	}
	return nil
}

// since returns the time since the last beat, by the clock that shows more. The monotonic clock stops while a machine is
// suspended, and the wall clock may be set back. If the wall clock is set forward, that counts as a stall and costs a session.
func (d *StallDetector) since() time.Duration {
	now := time.Now()
	monotonic := now.Sub(d.started) - time.Duration(d.last.Load())
	wall := time.Duration(now.UnixNano() - d.date.Load())
	return max(monotonic, wall)
}

// Watch records a beat every pulseEvery until ctx ends.
func (d *StallDetector) Watch(ctx context.Context) {
	d.beat()
	d.beats.Store(true)
	ticker := time.NewTicker(pulseEvery)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		d.beat()
	}
}

// beat records that the process runs. After a stall during a session, it first ends that session. frozen must be set before the times are
// renewed, or WriteFence would let a write through in between.
func (d *StallDetector) beat() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.leave != nil && d.since() > StalledAfter {
		d.frozen.Store(true)
		d.drop()
		d.leave(errorpolicy.ErrStalled)
	}
	now := time.Now()
	d.last.Store(int64(now.Sub(d.started)))
	d.date.Store(now.UnixNano())
}

// During registers a session: leave ends it, and drop drops its buffered messages. The caller calls over when the session has
// ended. Only one session may be registered at a time. leave and drop are called by the goroutine of Watch, with d.mu held.
func (d *StallDetector) During(leave func(error), drop func()) (over func()) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.leave, d.drop = leave, drop
	return func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.leave = nil
		d.frozen.Store(false)
	}
}
