package deliver

import (
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

const (
	// shownAfterFailures is how many failures in a row concern all events. So does one after which nothing is accepted for a while.
	shownAfterFailures = 3
	// offerAfter is how long the application must be down before another instance may try. A shorter outage is probably a restart.
	offerAfter = 5 * time.Second
)

// stall holds the application's failures since it last handled an event.
type stall struct {
	// Wait has the time of the first failure, and the cause of the last. Its Reason outlasts the stall.
	receiver.Wait
	failures int
	// outageSince is zero unless the application is down. A probe can end an outage, but only an event ends the stall.
	outageSince time.Time
	// suspectSentAt is set if the outage has begun during the request of a suspect.
	suspectSentAt time.Time
	// nextSuspectTrial is when a suspect may be the trial of an outage. It might crash the application again as soon as that starts.
	nextSuspectTrial time.Time
	// eventsWaitUntil is when all events that were sent back to the inbox will have returned, unless they were discarded.
	eventsWaitUntil time.Time
}

// add records a failure of the application.
// A cause for which Wait.Down holds begins or continues an outage, and any other ends it. Since stays that of the first failure.
func (s *stall) add(w receiver.Wait) {
	switch {
	case !w.Down():
		s.outageSince = time.Time{}
	case !s.isOutage():
		s.outageSince = w.Since
	}

	if s.failures > 0 {
		w.Since = s.Since
	}
	s.Wait = w
	s.failures++
}

func (s *stall) isOutage() bool { return !s.outageSince.IsZero() }

// concernsAll reports whether the failures are more than chance.
func (s *stall) concernsAll(now time.Time) bool {
	return s.Down() || s.failures >= shownAfterFailures || s.isLong(now)
}

func (s *stall) isLong(now time.Time) bool {
	return s.failures > 0 && now.Sub(s.Since) > maxWaitInMemory
}

// endOutage lets events flow again.
// It begins the cooldown of suspects if one may have caused the outage. The caller holds c.mu. It is also called without an outage, for every
// handled request: that is how an acceptance ends the pause, unless a rate limit has shown.
func (c *controller) endOutage(now time.Time) {
	if !c.stall.suspectSentAt.IsZero() {
		c.scheduler.coolDown(now.Sub(c.stall.suspectSentAt), now)
	}
	c.stall.outageSince = time.Time{}
	c.stall.suspectSentAt = time.Time{}

	c.pause.failedInRow = 0
	if !c.history.limited(now) {
		c.pause.interval = 0
	}
}

// endStall records that the application handles events.
func (c *controller) endStall(now time.Time) {
	c.endOutage(now)
	c.stall.Cause = ""
	c.stall.failures = 0
}

// dropIdleStall forgets refusals whose events are gone. An outage stays, because probes go on.
func (c *controller) dropIdleStall(now time.Time) {
	if !c.stall.isOutage() && !c.eventsWait(now) {
		c.endStall(now)
	}
}

func (c *controller) eventsWait(now time.Time) bool {
	return c.scheduler.waiting()+c.scheduler.running() > 0 || now.Before(c.stall.eventsWaitUntil)
}

// Waiting returns why all events wait for the application, or a zero Wait.
func (c *controller) Waiting() receiver.Wait {
	c.mu.Lock()
	defer c.mu.Unlock()

	now := time.Now()
	if !c.eventsWait(now) || !c.stall.concernsAll(now) {
		return receiver.Wait{}
	}
	return c.stall.Wait
}

// Unable reports whether another instance should take over.
func (c *controller) Unable() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.stall.isOutage() && time.Since(c.stall.outageSince) > offerAfter
}

// slowedBy returns the failure because of which events wait for the pause or a narrow window, or "".
func (c *controller) slowedBy() string {
	c.mu.Lock()
	defer c.mu.Unlock()

	slowed := c.pause.length() > 0 || c.window.isNarrowed()
	if !slowed || c.scheduler.waiting() == 0 {
		return ""
	}
	return c.stall.Reason
}
