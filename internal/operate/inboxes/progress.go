package inboxes

import "time"

// Timeout limits how long Retry waits.
type Timeout struct {
	Duration time.Duration
	// Extend starts the time again at each progress, as long as retried events have no outcome and no event has failed.
	Extend bool
}

// progress follows how a consumer works off retried events and their successors.
type progress struct {
	Timeout
	began, movedAt time.Time
	// open counts the retried events without an outcome, and untried the successors of the finished ones.
	open, untried int
}

func newProgress(timeout Timeout, now time.Time, retried int) *progress {
	return &progress{Timeout: timeout, began: now, open: retried}
}

// record takes the current counts. If one has fallen, that is progress: with Extend, the time starts again, provided that a retried event was open
// at the last call. untried can also rise, because a finished event adds its successors.
func (p *progress) record(now time.Time, open, untried int) {
	lastRetriedOnly := open == 0 && untried >= p.untried // That says nothing about the successors.
	if open < p.open || untried < p.untried {
		if !lastRetriedOnly {
			p.movedAt = now
		}
		if p.Extend && p.open > 0 {
			p.began = now
		}
	}
	p.open, p.untried = open, untried
}

// expired reports whether the time is over.
func (p *progress) expired(now time.Time) bool { return now.Sub(p.began) >= p.Duration }

// moving reports whether an event was finished in the last half of the time.
func (p *progress) moving(now time.Time) bool { return now.Sub(p.movedAt) < p.Duration/2 }
