package deliver

import (
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

const (
	firstPause = 100 * time.Millisecond
	// maxPauseInMemory is the longest pause of an event that holds back the position.
	maxPauseInMemory = 5 * time.Second
	maxPauseAside    = time.Minute
	// singledOutAfter is how often an event must be refused, while others are accepted, until the cause counts as its own.
	singledOutAfter = 3
	// failingAfter is how long such an event is refused until it is reported as failing.
	failingAfter = 3 * time.Minute
	// maxStrikes is how often an event must break a request, with evidence against it, until that counts as an attempt.
	maxStrikes = 2
	// forgetAfter is longer than any pause between two attempts. An event that was not sent for so long is probably discarded.
	forgetAfter = 2 * time.Hour
)

// past is what the earlier requests of an unfinished event have shown. A restart forgets it, which only costs some requests.
type past struct {
	// suspect means that a request has broken. A crash also breaks the requests beside the guilty one, so suspects are sent one at a time.
	suspect bool
	// alone means that other requests have broken beside that of the suspect. So none is made beside its next one.
	alone   bool
	strikes int

	// refusals counts the requests that have said nothing about the event, since refusedSince.
	refusals     int
	refusedSince time.Time
	// passedOver means that another event was accepted after this one was refused.
	passedOver bool

	sentAt time.Time
	// acceptedBefore is how many events had been accepted when its last request ended.
	acceptedBefore int64
}

func (p *past) singledOut() bool { return p.passedOver && p.refusals >= singledOutAfter }

// evidence is all that is known about a request that was not accepted.
type evidence struct {
	reply
	// outage means that the application was down at some time from the beginning of the request until the probe after it.
	outage bool
	// before is the probe before the request of a suspect, and after the one that follows a rejected or broken request.
	before, after reply
	// brokeWithOthers means that another request has broken at the same time.
	brokeWithOthers bool
	// accepted is how many events have been accepted so far.
	accepted int64
	// allRefused means that the application is refusing every event.
	allRefused bool
	now        time.Time
}

// verdict is what follows from a request.
type verdict struct {
	receiver.Result
	// slows means that the rate is lowered.
	slows bool
}

// decide returns what follows from a request that was not accepted, and adds the request to the past.
func (p *past) decide(e evidence) verdict {
	othersAccepted := !p.sentAt.IsZero() && e.accepted > p.acceptedBefore
	p.sentAt, p.acceptedBefore = e.now, e.accepted

	// A wrong URL, or a proxy without a route, must not park every event.
	neverFound := e.status == http.StatusNotFound && e.after.status == http.StatusNotFound && e.accepted == 0

	switch {
	case e.kind == broken:
		return p.decideBroken(e, othersAccepted)
	case e.outage:
		return verdict{Result: receiver.Result{Outcome: receiver.Later}}
	case e.kind == notNow, neverFound:
		return p.decideRefused(e, othersAccepted)
	}

	*p = past{}
	return verdict{Result: receiver.Result{Outcome: receiver.Failed, Reason: e.reason}}
}

func (p *past) decideBroken(e evidence, othersAccepted bool) verdict {
	// A proxy also answers 502 and 504 for an application that is down, and may itself have refused the probe.
	isUp := func(probe reply) bool {
		return probe.kind == accepted || probe.alive() && (e.status == 0 || othersAccepted)
	}

	// A late request harms no other, so it cannot be the victim of one either.
	mayBeVictim := e.brokeWithOthers && !e.late && !p.alone
	if p.suspect && isUp(e.before) && !mayBeVictim {
		p.strikes++
	}
	p.alone = p.alone || p.suspect && mayBeVictim
	p.suspect = true

	switch {
	case p.strikes >= maxStrikes:
		p.strikes-- // From now on, each strike counts.
		reason := "the event crashes or hangs the application, which is otherwise up: " + e.reason
		return verdict{Result: receiver.Result{Outcome: receiver.Failed, Reason: reason}}
	case e.outage:
		return verdict{Result: receiver.Result{Outcome: receiver.Later}}
	case !isUp(e.after):
		return p.decideRefused(e, othersAccepted)
	}
	return verdict{Result: receiver.Result{Outcome: receiver.Aside, Reason: e.reason}}
}

// decideRefused handles a request that says nothing about its event. It never counts as an attempt.
func (p *past) decideRefused(e evidence, othersAccepted bool) verdict {
	if p.refusals == 0 {
		p.refusedSince = e.now
	}
	p.passedOver = p.passedOver || p.refusals > 0 && othersAccepted
	p.refusals++
	pause := firstPause << min(p.refusals-1, 10)

	if !p.singledOut() {
		v := verdict{Result: receiver.Result{Outcome: receiver.Later, After: max(min(pause, maxPauseInMemory), e.retryAfter)}, slows: true}
		if v.After > maxPauseInMemory {
			v.Outcome = receiver.Aside
		}
		return v
	}

	v := verdict{Result: receiver.Result{Outcome: receiver.Aside, After: max(min(pause, maxPauseAside), e.retryAfter)}}
	if e.now.Sub(p.refusedSince) >= failingAfter && !e.allRefused {
		v.Reason = "the application keeps refusing this event, and has accepted others: " + e.reason
	}
	return v
}

// judge remembers the past of each event that was sent and not accepted. It is safe for concurrent use.
type judge struct {
	mu       sync.Mutex
	pasts    map[string]past
	accepted int64
	tidiedAt time.Time
}

func newJudge() *judge { return &judge{pasts: map[string]past{}} }

func (j *judge) pastOf(id string) past {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.pasts[id]
}

// accept forgets an event, and reports whether it is the first one that was accepted.
func (j *judge) accept(id string) (first bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	delete(j.pasts, id)
	j.accepted++
	return j.accepted == 1
}

// decide is past.decide for the event with an id. It fills in e.accepted.
func (j *judge) decide(id string, e evidence) verdict {
	j.mu.Lock()
	defer j.mu.Unlock()
	if e.now.Sub(j.tidiedAt) > time.Minute {
		j.tidiedAt = e.now
		maps.DeleteFunc(j.pasts, func(_ string, p past) bool { return e.now.Sub(p.sentAt) > forgetAfter })
	}

	e.accepted = j.accepted
	p := j.pasts[id]
	v := p.decide(e)
	j.pasts[id] = p
	return v
}
