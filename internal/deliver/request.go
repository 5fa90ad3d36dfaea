package deliver

import (
	"context"
	"net/http"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// request is one request for an event, from its queue until its outcome. It collects the evidence for rule 2.
type request struct {
	controller *controller
	id         string
	earlier    failures

	// admitted is closed when the request gets a place in the window.
	admitted chan struct{}
	hasPlace bool
	// number counts the requests of its queue.
	number        int
	estimatedCost time.Duration
	// These count the requests that had ended by then: all, and those of suspects.
	endedBefore, suspectsEndedBefore int

	reply
	began, ended time.Time
	// isTrial means that it began during an outage, and upBefore that not even a probe spoke for one.
	isTrial, upBefore bool
	// overtaken means that another request began later, and was accepted sooner. So this one has not waited in a queue.
	overtaken bool
	// after is what the probe after a failure has found. It is nil if there was none, but never for a rejected or broken request.
	after *health
	// blamed means that the failure was found to be the event's own.
	blamed bool
}

func (r *request) took() time.Duration { return r.ended.Sub(r.began) }
func (r *request) downAfter() bool     { return r.after != nil && r.after.isDown() }

// failsAgain reports whether the event has failed before, and now probably by its own fault.
func (r *request) failsAgain() bool {
	return r.earlier.queue != fresh && (r.blamed || r.kind == rejected)
}

// notDownAfter reports whether a probe has followed, and has not found the application down.
func (r *request) notDownAfter() bool { return r.after != nil && !r.after.isDown() }

// Cancel takes the request out of its queue, or frees its place if it has one by now.
func (r *request) Cancel() {
	c := r.controller
	c.update(func(now time.Time) {
		c.scheduler.queueOf(r).remove(r)
		c.scheduler.release(r, 0, now)
	})
}

// Send posts an event, and returns what follows from the answer.
// It frees the request's place. After a failure, it may first wait for a probe. If ctx has ended, a failure is blamed on neither side.
func (r *request) Send(ctx context.Context, event *receiver.Event) (result receiver.Result) {
	c := r.controller
	r.upBefore = c.seemsUp(ctx)
	r.began = time.Now()
	r.reply = c.app.post(ctx, event)
	r.ended = time.Now()

	if r.kind != accepted {
		c.investigate(ctx, r)
	}

	c.update(func(now time.Time) {
		switch {
		case r.kind == accepted:
			c.accept(r, now)
			result.Outcome = receiver.Accepted
		case ctx.Err() != nil:
			result.Outcome = receiver.Later
		default:
			result = c.fail(r, now)
		}
		c.scheduler.release(r, c.pause.length(), now)
	})
	return result
}

// seemsUp reports whether nothing speaks for an outage. It probes only before the very first request.
func (c *controller) seemsUp(ctx context.Context) bool {
	c.mu.Lock()
	neverProbed, seemsDown := c.health.lastBegan.IsZero(), c.health.seemsDown
	c.mu.Unlock()

	if neverProbed {
		return c.probe(ctx, time.Time{}).isUp()
	}
	return !seemsDown
}

// investigate completes the evidence about a failed request: it sets r.overtaken and r.after. A rejected or broken request always gets r.after,
// and the rules in blame.go rely on that. A refused one may share an earlier probe, or get none.
//
// It also frees the place of a rejected request, and can turn a 404 from rejected into refused. The caller must not hold c.mu.
func (c *controller) investigate(ctx context.Context, r *request) {
	var needsProbe bool
	since := r.ended
	c.update(func(now time.Time) {
		// Requests that begin together reach the application in any order.
		r.overtaken = c.history.acceptedSince(r.began.Add(r.took() / 10))

		switch r.kind {
		case rejected: // It has done no harm, so others need not wait for the probe.
			needsProbe = true
			c.scheduler.release(r, c.pause.interval, now)
			c.stall.eventsWaitUntil = retry.Later(c.stall.eventsWaitUntil, now.Add(2*probeTimeout))
		case broken:
			needsProbe = true
		case refused: // Under a rate limit there are many, so only those that mean a long wait are worth a probe.
			needsProbe = c.stall.isOutage() || c.stall.isLong(now) || r.retryAfter > maxWaitInMemory
			if c.stall.failures > 0 {
				since = retry.Later(c.stall.Since, now.Add(-probeTimeout))
			}
		}
	})
	if !needsProbe {
		return
	}
	r.after = c.probe(ctx, since)

	// A wrong URL, or a proxy without a route, must not park every event.
	nothingFound := r.status == http.StatusNotFound && r.after.last.status == http.StatusNotFound
	if nothingFound && r.notDownAfter() && r.after.usual.status == 0 {
		r.kind = refused
	}
}

// accept records an accepted request.
// The caller holds c.mu. A request that began before the application last seemed down does not clear seemsDown.
func (c *controller) accept(r *request, now time.Time) {
	c.history.accept(r)
	c.noteHandled(r, now)
	if r.earlier.provenBreaks > excusedBreaks { // The bug seems to be fixed.
		c.scheduler.cooldownEnds = now
	}

	if !r.began.Before(c.health.downAt) {
		c.health.seemsDown = false
	}
	if c.health.needsProbe(c.history.acceptedBegan, now) {
		c.requestProbe()
	}
}

// noteHandled records that a request has reached the application's handler, and so has passed every limit.
// That concerns all events: it ends a stall, and may grow the window and shorten the pause.
func (c *controller) noteHandled(r *request, now time.Time) {
	c.history.markTransient(r)
	c.endStall(now)
	c.window.grow(r.took())
	c.pause.pass(c.isFairSample(r))
}

// isFairSample reports whether the answer to r may change the rate. Events that have failed before are no fair sample, so they do not
// slow down fresh ones.
func (c *controller) isFairSample(r *request) bool {
	return r.earlier.queue == fresh || c.scheduler.queues[fresh].waiting() == 0
}
