package deliver

import (
	"net/http"
	"time"
)

const (
	// firstInterval is the interval after a first refusal. Below a tenth of it, requests are no longer paced.
	firstInterval = time.Millisecond
	maxInterval   = 5 * time.Second
	// maxBackoff is the pause between requests while all are refused.
	maxBackoff = time.Second
	// longRun is how many refusals in a row look like an outage rather than a limit.
	longRun = 5
	// generalRun is how many refusals in a row concern all events.
	generalRun = 3
	// maxGeneralPause is how long all events wait for a Retry-After. It may be meant only for some of them.
	maxGeneralPause = 5 * time.Second
)

// pace spaces requests, so that a rate limit is used well. It knows no clock.
//
// A refusal lengthens the interval and an acceptance shortens it, both more as they repeat. The two balance when about a third of the
// requests are refused. So a limit stays exhausted, while a few events that are always refused slow nothing down.
type pace struct {
	interval time.Duration
	// backoff replaces the interval after a longRun. One acceptance ends it.
	backoff time.Duration
	// began is when the last request began.
	began time.Time
	// resumes is the end of a general Retry-After.
	resumes time.Time

	// Only one of these is above 0.
	acceptedInRow, refusedInRow int
	// relented means that the last answer has accepted an event that was singled out.
	relented bool
	// last is the last refusal, and refusedSince the time of the first one in its row.
	last                    reply
	refusedSince, refusedAt time.Time
}

// next returns when the next request may begin. singledOut means that its event was refused several times, and others were not.
func (p *pace) next(singledOut bool) time.Time {
	pause := p.interval
	switch {
	case singledOut:
		// Under a limit that happens by chance. The event pauses ever longer, so it must not be unlucky again.
		pause = 2 * p.interval
	case p.refusedInRow > 0:
		// A refused request has used up nothing. After a whole interval, a limit that allows no burst would be used only by half.
		pause = p.interval * time.Duration(min(p.refusedInRow, longRun)) / longRun
	}

	next := p.began.Add(max(pause, p.backoff))
	if p.resumes.After(next) {
		return p.resumes
	}
	return next
}

// accepted shortens the interval. An event that was singled out has had a longer one, so it begins a new row.
func (p *pace) accepted(singledOut bool) {
	if singledOut {
		p.acceptedInRow = 0
	}
	p.acceptedInRow++
	p.refusedInRow, p.backoff = 0, 0
	p.relented = singledOut

	p.scale(max(1-0.04*float64(p.acceptedInRow), 0.5))
	if p.interval < firstInterval/10 {
		p.interval = 0
	}
}

func (p *pace) refused(r reply, now time.Time) {
	if p.refusedInRow == 0 {
		p.refusedSince = now
	}
	p.refusedInRow++
	p.acceptedInRow, p.relented = 0, false
	p.last, p.refusedAt = r, now

	switch {
	case p.interval == 0:
		p.interval = firstInterval
	case p.refusedInRow <= longRun:
		p.scale(1 + 0.1*float64(p.refusedInRow))
	default:
		p.backoff = min(2*max(p.backoff, p.interval), maxBackoff)
	}
	if r.status == http.StatusTooManyRequests && p.refusedInRow >= generalRun {
		p.resumes = now.Add(min(r.retryAfter, maxGeneralPause))
	}
}

// refusedAgain notes the refusal of an event that was singled out. That shows a limit only if another such event has just been accepted.
func (p *pace) refusedAgain() {
	if p.relented {
		p.interval = max(p.interval, firstInterval)
		p.scale(2)
	}
	p.relented = false
}

func (p *pace) scale(factor float64) {
	p.interval = min(time.Duration(float64(p.interval)*factor), maxInterval)
}
