package deliver

import (
	"context"
	"net/http"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// The pause between two probes of an outage grows between these bounds, so that probes cannot use up a rate limit.
const (
	minProbePause = time.Second
	maxProbePause = 4 * time.Second
)

// health holds what probes have shown: rule 1.
type health struct {
	// hasPath means that the operator has named a path that answers with 2xx.
	hasPath bool
	// usual is the answer of the application while it works. Its status is 0 until that is known.
	usual reply
	// learnedAt is when usual has last changed, or else the time of the first probe.
	learnedAt time.Time
	// alwaysFails means that probes get 500 although events are accepted, as from a handler that expects a body.
	alwaysFails bool

	// last is the answer to the probe that began at lastBegan. All answers since unchangedSince were like it.
	last           reply
	lastBegan      time.Time
	unchangedSince time.Time

	// downAt is when the application last seemed to be down. seemsDown means that nothing has refuted that since.
	downAt    time.Time
	seemsDown bool
}

// isUp reports whether the last probe has found the application up. It is not the opposite of isDown: both can be false.
func (h *health) isUp() bool {
	if h.usual.status == 0 {
		return h.last.alive() && !h.hasPath
	}
	return h.last.isLike(h.usual)
}

// isDown reports whether the last probe has found the application down. A probe that has never worked finds it neither up nor down.
func (h *health) isDown() bool {
	neverWorked := h.usual.status == 0 && h.alwaysFails && h.last.status == http.StatusInternalServerError
	return !h.isUp() && !neverWorked
}

// record stores the answer to a probe. acceptedBegan is when the latest request began that was accepted before the probe.
// It may learn the answer as the usual one. Every answer that does not mean up sets seemsDown, except 429. That includes the answers for which
// isDown is false.
func (h *health) record(answer reply, began, acceptedBegan, now time.Time) {
	if h.lastBegan.IsZero() {
		h.learnedAt, h.unchangedSince = now, now
	}
	if !answer.isLike(h.last) {
		h.unchangedSince = now
	}
	h.last, h.lastBegan = answer, began

	// If probes got the same answer before and after an accepted request, the application gives that answer while it works.
	enclosesAcceptance := !acceptedBegan.Before(h.unchangedSince)
	switch {
	case answer.isLike(h.usual):
	case answer.kind == accepted, enclosesAcceptance && h.canBecomeUsual(answer):
		h.usual, h.learnedAt = answer, now
	case enclosesAcceptance && answer.status == http.StatusInternalServerError:
		h.alwaysFails = true
	}

	switch {
	case h.isUp():
		h.seemsDown = false
	case answer.status != http.StatusTooManyRequests: // A rate limit casts no doubt on other requests.
		h.markDown(now)
	}
}

func (h *health) canBecomeUsual(answer reply) bool {
	pathWorks := h.hasPath && h.usual.kind == accepted
	return answer.alive() && !pathWorks
}

func (h *health) markDown(now time.Time) { h.seemsDown, h.downAt = true, now }

// needsProbe reports whether a probe could teach the usual answer. acceptedBegan is when the latest accepted request began.
func (h *health) needsProbe(acceptedBegan, now time.Time) bool {
	switch {
	case h.last.kind == accepted, !acceptedBegan.After(h.lastBegan):
		return false
	case h.canBecomeUsual(h.last) && !h.last.isLike(h.usual):
		return true
	case h.last.status == http.StatusInternalServerError && !h.alwaysFails:
		return true
	}
	// What is known may come from a start that was not complete. The longer it holds, the less often it is checked.
	return now.Sub(h.lastBegan) > max(h.lastBegan.Sub(h.learnedAt), minProbePause)
}

// probe returns the health after a probe that began later than since. Callers share a probe. The result means nothing if ctx has ended.
// The result is a copy, and never nil. A probe that does not find the application down ends an outage. The caller must not hold c.mu.
func (c *controller) probe(ctx context.Context, since time.Time) *health {
	select {
	case c.probing <- struct{}{}:
		defer func() { <-c.probing }()
	case <-ctx.Done():
		return &health{}
	}

	c.mu.Lock()
	found, acceptedBegan := c.health, c.history.acceptedBegan
	c.mu.Unlock()
	if found.lastBegan.After(since) {
		return &found
	}

	began := time.Now()
	answer := c.probeRetrying429(ctx)
	if ctx.Err() != nil {
		return &found
	}

	c.update(func(now time.Time) {
		c.health.record(answer, began, acceptedBegan, now)
		if c.stall.isOutage() && !c.health.isDown() {
			c.endOutage(now)
		}
		found = c.health
	})
	return &found
}

// probeRetrying429 sends the GET of a probe, and repeats it a few times at 429. The request before it may have used up a rate limit.
func (c *controller) probeRetrying429(ctx context.Context) reply {
	answer := c.app.probe(ctx)
	backoff := retry.Backoff{First: firstDelay, Max: maxPause, Factor: 3}
	for delay := backoff.First; delay < backoff.Max && answer.status == http.StatusTooManyRequests; delay = backoff.Next(delay) {
		if sleep(ctx, delay) {
			answer = c.app.probe(ctx)
		}
	}
	return answer
}

// watch probes during an outage, and to learn the usual answer, until ctx ends.
func (c *controller) watch(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.wakeProber:
		case <-time.After(minProbePause):
		}

		if now := time.Now(); c.probeIsDue(now) {
			c.probe(ctx, now)
		}
	}
}

func (c *controller) probeIsDue(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.stall.isOutage() {
		return now.Sub(c.health.lastBegan) >= min(now.Sub(c.stall.outageSince)/4, maxProbePause)
	}
	return c.health.needsProbe(c.history.acceptedBegan, now)
}

// requestProbe lets watch probe at once.
func (c *controller) requestProbe() {
	select {
	case c.wakeProber <- struct{}{}:
	default: // It has been asked already.
	}
}
