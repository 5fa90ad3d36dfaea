package deliver

import (
	"net/http"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

const (
	// firstDelay and maxDelay bound the time after which an event is sent again without using up an attempt.
	firstDelay = 100 * time.Millisecond
	maxDelay   = time.Minute
	// maxWaitInMemory is how long a failing event may wait in memory, where it holds back the position.
	maxWaitInMemory = 5 * time.Second

	// An event that is refused so long and so often moves to the table, where an operator can discard it. If many events are refused,
	// each is sent rarely, and so they stay in the stream.
	discardableAfter    = 15 * time.Second
	discardableRefusals = 8
	// failingAfter is how long an event is refused by its own fault until it is reported as failing.
	failingAfter = 3 * time.Minute
	// excusedBreaks is how many requests an event may break before it uses up attempts. A restart can hit it by chance.
	excusedBreaks = 1
)

// fail decides whose fault a failed request is, and returns what becomes of its event. That is rule 2 in doc.go.
// It stores the event's failures for its next request. The caller holds c.mu, as for all methods of controller in this file. In those, f is the
// record that will be stored, and r.earlier the one from before the request.
func (c *controller) fail(r *request, now time.Time) (result receiver.Result) {
	f := r.earlier
	f.queue = max(f.queue, postponed)

	switch r.kind {
	case unsent:
		c.health.markDown(now)
		result = c.blameApplication(r, now)
	case rejected:
		result = c.blameRejection(r, &f, now)
	case broken:
		result = c.blameBreak(r, &f, now)
	default:
		result = c.blameByComparison(r, &f, now)
	}

	r.blamed = f.own > r.earlier.own
	f.count++
	f.last = r.ended
	f.refusedWith = 0
	if r.kind == refused {
		f.refusedWith = r.status
	}
	c.history.store(r.id, f)
	return result
}

// blameRejection counts an attempt if the application was up from before the request until the probe after it.
// "Not down" is too little for that: a probe that has never worked proves nothing, and then the comparison with other events decides.
//
// The outcome Failed is what uses up the attempt. The application has survived the event, so the event is no longer a suspect, and its
// history begins anew. Only own is kept, which lengthens its next delay.
func (c *controller) blameRejection(r *request, f *failures, now time.Time) receiver.Result {
	stayedUp := r.upBefore && r.after.isUp() && r.after.downAt.Before(r.began)
	if !stayedUp {
		return c.blameByComparison(r, f, now)
	}

	c.noteHandled(r, now)
	*f = failures{queue: retries, own: f.own + 1}
	return r.because(receiver.Result{Outcome: receiver.Failed}, "")
}

// blameBreak handles a request that broke off or timed out. One event that crashes the application breaks all requests of that moment,
// so a first break only moves the event to the queue of suspects. A further break is its own if no other suspect ran beside it,
// or if the application went on serving others. After excusedBreaks of those, each one uses up an attempt.
//
// No attempt is used up if the request was a trial, may have met a hidden outage, or has probably waited in the application's queue.
// blameByComparison decides then.
func (c *controller) blameBreak(r *request, f *failures, now time.Time) receiver.Result {
	f.queue = suspects
	c.protectFromBreak(r, now)
	if r.isTrial || c.mayBeHiddenOutage(r) {
		return c.blameByComparison(r, f, now)
	}

	wasSuspect := r.earlier.queue == suspects
	isOwn := wasSuspect && (c.scheduler.wasOnlySuspect(r) || r.timedOutWhileOthersPassed())
	f.needsIsolation = wasSuspect && !isOwn
	if isOwn {
		f.own++
	}
	if c.waitedInQueue(r) {
		return c.blameByComparison(r, f, now)
	}

	result := r.because(receiver.Result{Outcome: receiver.Aside}, "")
	switch {
	case r.downAfter():
		result = c.blameApplication(r, now)
	case r.late:
		f.breaksWhileUp++
	default:
		f.breaksWhileUp++
		c.noteHandled(r, now)
	}

	if isOwn {
		f.provenBreaks++
	}
	if !isOwn || f.provenBreaks <= excusedBreaks {
		return result
	}
	return r.because(receiver.Result{Outcome: receiver.Failed}, "the event crashes or hangs the application, which is otherwise up: ")
}

// timedOutWhileOthersPassed reports whether a request was late while the application went on serving others.
func (r *request) timedOutWhileOthersPassed() bool { return r.late && r.overtaken && r.notDownAfter() }

// waitedInQueue reports whether a request was probably late because the application is overloaded.
func (c *controller) waitedInQueue(r *request) bool {
	return r.late && !r.overtaken && c.window.nearTimeout()
}

// mayBeHiddenOutage reports whether a proxy's 502 or 504 may mean an outage that the probe misses. A probe that does not get 2xx may
// have been answered by the proxy itself. An acceptance refutes the outage: for a fresh event one that arrived since r began, and otherwise one
// that began since the event last failed.
func (c *controller) mayBeHiddenOutage(r *request) bool {
	if r.status == 0 || r.downAfter() || r.after.last.kind == accepted {
		return false
	}
	if r.earlier.queue == fresh {
		return c.history.acceptedAt.Before(r.began)
	}
	return !c.history.acceptedSince(r.earlier.last)
}

// protectFromBreak adjusts the window and the places of suspects after a broken request.
func (c *controller) protectFromBreak(r *request, now time.Time) {
	if r.timedOutWhileOthersPassed() {
		return
	}

	c.scheduler.queues[suspects].extraPlaces = 0
	if r.earlier.queue == suspects {
		c.delaySuspects(r, now)
	}

	mayBeOverload := r.late && !r.overtaken && r.earlier.provenBreaks == 0
	if mayBeOverload {
		c.resizeAfterTimeout(r, now)
	}
}

// delaySuspects keeps suspects away for a while, after the request of one has broken again.
func (c *controller) delaySuspects(r *request, now time.Time) {
	switch {
	case r.isTrial:
		c.stall.nextSuspectTrial = now.Add(min(now.Sub(c.stall.Since), maxDelay))
	case r.downAfter(): // endOutage begins the cooldown, when the length of the outage is known.
		c.stall.suspectSentAt = r.began
	case r.late:
		c.scheduler.coolDown(now.Sub(r.began), now)
	}
}

// resizeAfterTimeout narrows the window if other requests may have delayed r. If there were none, a narrow window does not help.
func (c *controller) resizeAfterTimeout(r *request, now time.Time) {
	switch {
	case !c.scheduler.ranAlone(r):
		c.window.halve(r.began, now)
		c.stall.Reason, c.stall.Quoted = r.reason, r.quoted
	case r.notDownAfter():
		c.window.reopen()
	}
}

// blameByComparison handles a refusal, and any other failure that a probe cannot lay on the event. It never counts an attempt.
// It compares the event with the others: if A gets 503, B is accepted, and A gets 503 again, then A is at fault, unless 503 has lately
// also hit events that were accepted afterwards.
//
// If the event is at fault, it waits longer each time. It is reported as failing only if the result has a Reason.
func (c *controller) blameByComparison(r *request, f *failures, now time.Time) receiver.Result {
	same := c.history.addRepeat(f, r.status, r.ended)
	lasted := r.ended.Sub(same.first)

	if c.history.limited(now) && c.history.hitsOnlyBadEvents(r.status, now) { // It has passed the limit, and must not use that up.
		c.history.markTransient(r)
		f.queue = max(f.queue, retries)
	}

	if !same.own {
		result := c.blameApplication(r, now)
		isStuck := lasted >= discardableAfter && same.count >= discardableRefusals
		if r.notDownAfter() && (isStuck || result.After > maxWaitInMemory) {
			result.Outcome = receiver.Aside
		}
		return result
	}

	result := receiver.Result{Outcome: receiver.Aside, After: max(delayAfter(f.own), r.retryAfter)}
	f.own++
	f.queue = max(f.queue, retries)
	switch {
	case r.kind == rejected:
		result = r.because(result, "")
	case result.After < maxPause: // It may be the first victim of a limit.
		result.Outcome = receiver.Later
	case r.kind == broken:
		result = r.because(result, "")
	case lasted >= failingAfter:
		result = r.because(result, "the application keeps refusing this event, and has accepted others: ")
	}
	return result
}

// delayAfter returns how long an event waits that has failed so many times before by its own fault: 0.1 s, 0.4 s, 1.6 s, up to maxDelay.
func delayAfter(failures int) time.Duration {
	return retry.Backoff{First: firstDelay, Max: maxDelay, Factor: 4}.After(failures)
}

// blameApplication returns Later, or Refused if a probe has followed and has not found the application down. It adds the failure to the stall
// and to the pause, which slows down all events. It skips both if a request was accepted after r ended. A status that has lately hit only bad
// events does not count as a failure for the pause.
func (c *controller) blameApplication(r *request, now time.Time) receiver.Result {
	result := receiver.Result{Outcome: receiver.Later, After: r.retryAfter}
	if r.notDownAfter() {
		result.Outcome = receiver.Refused
	}
	isLimit := r.kind == refused && c.history.hitsGoodEvents(r.status, now)
	if !isLimit { // Under a limit, the pause alone sets the rate.
		result.After = max(result.After, min(firstDelay*time.Duration(r.earlier.count+1), maxPause))
	}
	c.stall.eventsWaitUntil = retry.Later(c.stall.eventsWaitUntil, now.Add(result.After+maxWaitInMemory))

	if c.history.acceptedAt.After(r.ended) { // The trouble has ended during the probe.
		return result
	}

	c.stall.add(r.asWait())
	if !c.history.hitsOnlyBadEvents(r.status, now) {
		c.pause.fail(r.began, now, c.isFairSample(r))
	}
	if r.status == http.StatusTooManyRequests && c.pause.failedInRow >= outageStreak {
		c.pause.retryAfterEnds = r.ended.Add(min(r.retryAfter, maxGeneralRetryAfter))
	}
	return result
}

// asWait returns why events wait if all fail like this request.
func (r *request) asWait() receiver.Wait {
	// A wrong token or a rate limit also hits the probe, and another instance would fare no better.
	explainsItself := r.kind == refused && r.status != http.StatusServiceUnavailable
	switch {
	case r.kind == unsent:
		return r.asOutage(r.ended)
	case r.downAfter() && !explainsItself:
		return r.after.last.asOutage(r.ended)
	}
	return r.asRefusal(r.ended)
}
