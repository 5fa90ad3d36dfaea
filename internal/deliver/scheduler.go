package deliver

import (
	"cmp"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// queueName says in which queue an event waits for its request. The order matters: the higher the value, the more
// speaks against the event.
type queueName int

const (
	fresh     queueName = iota // it has not failed
	postponed                  // its failures were the application's
	retries                    // a failure was its own
	suspects                   // one of its requests has broken, so it may hang or crash the application
	queueCount
)

// isRetryOrSuspect reports whether the events of a queue may be the cause of their own failures.
func (n queueName) isRetryOrSuspect() bool { return n == retries || n == suspects }

const (
	// failureWeight is how many times a request counts whose event fails again by its own fault. So bad events get a small part of a busy window.
	failureWeight = 6
	// maxBudget is the most that the retry budget can save up or owe.
	maxBudget = 5 * failureWeight
	// A cooldown is cooldownFactor times as long as the harm before it, up to maxCooldown.
	cooldownFactor = 3
	maxCooldown    = 5 * time.Minute
)

// scheduler shares the window among the queues: rule 4. The queue that has used the least time is next, as in fair queuing.
type scheduler struct {
	queues [queueCount]queue
	// clock is queue.used of the last request that began. A queue that was idle starts from here, and so saves up no time.
	clock time.Duration

	// budget is a retry budget. An acceptance adds 1, and an event that fails again takes failureWeight.
	budget int

	// isolating means that the suspect that is being sent must stay the only one.
	isolating bool
	// cooldownEnds is when suspects that have stopped the application may compete with other events again.
	cooldownEnds time.Time
	// othersReturnAt is when the successor or the repeat of the last event that seemed good will have arrived.
	othersReturnAt time.Time
}

func (s *scheduler) waiting() int { return s.sum((*queue).waiting) }
func (s *scheduler) running() int { return s.sum(func(q *queue) int { return q.running }) }
func (s *scheduler) started() int { return s.sum(func(q *queue) int { return q.started }) }

func (s *scheduler) sum(count func(*queue) int) (n int) {
	for i := range s.queues {
		n += count(&s.queues[i])
	}
	return n
}

func (s *scheduler) queueOf(r *request) *queue { return &s.queues[r.earlier.queue] }

// conditions holds what the scheduler needs to know about the application.
type conditions struct {
	now time.Time
	// places is the size of the window, or 1 during an outage.
	places int
	// stalled means that all events wait, and saturated that a rate limit or overload slows them down.
	stalled, saturated bool
	// noSuspect means that the application is down, and that a suspect was the trial not long ago.
	noSuspect bool
}

// choose returns the request that may begin now, or nil.
// It changes nothing. Of the queues that may send, the least used one wins, and in a tie the lower queueName.
func (s *scheduler) choose(at conditions) (chosen *request) {
	for name := range queueCount {
		q := &s.queues[name]
		if q.waiting() == 0 {
			continue
		}
		if chosen == nil || q.used < s.queueOf(chosen).used {
			chosen = cmp.Or(s.nextOf(name, at), chosen)
		}
	}
	return chosen
}

// nextOf returns the request of one queue that may begin now, or nil.
// The queue must not be empty. Fresh events go in the order of their arrival, except during a stall.
func (s *scheduler) nextOf(name queueName, at conditions) *request {
	q := &s.queues[name]
	switch name {
	case fresh:
		if !at.stalled {
			return q.oldest()
		}
	case retries:
		isFull := q.running > q.extraPlaces && s.othersAreActive(at.now)
		if isFull || s.overBudget(at) {
			return nil
		}
	case suspects:
		return s.nextSuspect(at)
	}
	return q.next()
}

// overBudget reports whether failing events have had their part of a saturated application.
func (s *scheduler) overBudget(at conditions) bool {
	return at.saturated && s.budget < 0 && s.othersAreActive(at.now)
}

// nextSuspect returns the suspect that may begin now, or nil. Their queue must not be empty. If the next one is held back, the most promising
// one gets its turn. Suspects have at most half of the window, but at least one place.
func (s *scheduler) nextSuspect(at conditions) *request {
	q := &s.queues[suspects]
	next := q.next()
	if s.holdsBack(next, at) {
		next = q.mostPromising()
	}
	if at.noSuspect || s.holdsBack(next, at) {
		return nil
	}

	allowed := min(1+q.extraPlaces, at.places/2)
	if s.isolating || next.earlier.needsIsolation {
		allowed = 1
	}
	if q.running >= max(allowed, 1) {
		return nil
	}
	return next
}

// holdsBack reports whether a suspect has to leave the application to other events. The victim of an outage never has to.
func (s *scheduler) holdsBack(r *request, at conditions) bool {
	if r.earlier.breaksWhileUp > 0 && s.overBudget(at) {
		return true
	}

	coolsDown := r.earlier.own > 0 && at.now.Before(s.cooldownEnds)
	victimWaits := s.queues[suspects].mostPromising().earlier.own == 0
	return coolsDown && (victimWaits || s.othersAreActive(at.now))
}

// othersAreActive reports whether events are being sent that have not failed by their own fault.
func (s *scheduler) othersAreActive(now time.Time) bool {
	for _, name := range []queueName{fresh, postponed} {
		if q := &s.queues[name]; q.waiting()+q.running > 0 {
			return true
		}
	}
	return now.Before(s.othersReturnAt)
}

// start gives a waiting request its place.
func (s *scheduler) start(r *request) {
	r.hasPlace = true
	r.endedBefore = s.started() - s.running()
	r.suspectsEndedBefore = s.queues[suspects].started - s.queues[suspects].running
	if r.earlier.queue == suspects {
		s.isolating = r.earlier.needsIsolation
	}

	q := s.queueOf(r)
	q.remove(r)
	q.running++
	q.started++

	// The cost is known only at the end. Until then, that of the last request stands in.
	r.estimatedCost = q.lastCost
	s.clock = max(s.clock, q.used)
	q.used = s.clock + r.estimatedCost
}

// release frees the place of a request, if it has one. pause is the time between two requests, which is the least that one costs.
// It also charges the request to its queue and to the retry budget. Only the first call counts: investigate releases a rejected request before
// Send does. A cancelled request counts as one that was not accepted.
func (s *scheduler) release(r *request, pause time.Duration, now time.Time) {
	if !r.hasPlace {
		return
	}
	r.hasPlace = false

	q := s.queueOf(r)
	q.running--
	q.lastCost = max(r.took(), pause)
	if r.failsAgain() && !r.late { // The cooldown deals with events that hang.
		q.lastCost *= failureWeight
		s.budget = max(s.budget-failureWeight, -maxBudget)
	}
	q.used += q.lastCost - r.estimatedCost

	// An acceptance allows one more request than ran just now, at most. So a queue cannot save up places that it has never tried.
	if r.kind == accepted {
		q.extraPlaces = min(q.extraPlaces, q.running) + 1
		s.budget = min(s.budget+1, maxBudget)
	} else {
		q.extraPlaces /= 2
	}
	if !r.earlier.queue.isRetryOrSuspect() || r.kind == accepted {
		s.othersReturnAt = retry.Later(s.othersReturnAt, now.Add(r.retryAfter+maxPause))
	}
}

// ranAlone reports whether no other request has had a place since r got its own.
func (s *scheduler) ranAlone(r *request) bool { return s.started()-r.endedBefore == 1 }

// wasOnlySuspect reports whether no other suspect has had a place since the suspect r got its own.
func (s *scheduler) wasOnlySuspect(r *request) bool {
	return s.queues[suspects].started-r.suspectsEndedBefore == 1
}

// coolDown leaves the application to the other events for a while. harm is how long a suspect may have kept it from them.
func (s *scheduler) coolDown(harm time.Duration, now time.Time) {
	s.cooldownEnds = retry.Later(s.cooldownEnds, now.Add(min(cooldownFactor*harm, maxCooldown)))
}
