package main

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/inbox"
)

// maxStrikes is how often an event must go unanswered, alone and with the application up just before, until it is parked.
const maxStrikes = 3

// suspect is an event whose request went unanswered. A crash also breaks the requests beside the one that caused it.
type suspect struct {
	strikes int
	reason  string
	// parked is set once the inbox was told that the event has failed.
	parked bool
}

// deliverer posts events, and decides whether the event or the application is the cause of a failure.
type deliverer struct {
	app    *application
	pauses *pauser
	// turn is locked for writing while a suspect is sent alone.
	turn sync.RWMutex

	mu       sync.Mutex
	suspects map[string]suspect
}

// needed returns the longest time for a request, two probes and the commit.
func (d *deliverer) needed() time.Duration { return d.app.timeout + 3*probeTimeout }

// budget returns the time for an event, which may first wait for its turn.
func (d *deliverer) budget() time.Duration { return d.needed() + d.app.timeout + probeTimeout }

// deliver is the inbox's handler. An error parks the event, unless the consumer was paused before.
func (d *deliverer) deliver(ctx context.Context, _ pgx.Tx, e *inbox.Event) error {
	s, suspected := d.lookUp(e)
	if s.strikes >= maxStrikes { // reported only now, because nothing can be parked during the pause that follows a strike
		d.remember(e, suspect{strikes: maxStrikes - 1, parked: true})
		return s.failure()
	}
	if suspected && !s.parked {
		d.turn.Lock()
		defer d.turn.Unlock()
	} else {
		d.turn.RLock()
		defer d.turn.RUnlock()
	}
	if d.pauses.paused.Load() {
		return errPaused
	}
	if deadline, _ := ctx.Deadline(); time.Until(deadline) < d.needed() {
		return d.pauses.pause(reply{reason: "an event has waited too long for slow requests or for a lock"})
	}
	var before reply
	if suspected {
		before = d.app.probe(ctx)
		if !before.alive() {
			return d.pauses.pause(before)
		}
	}
	r := d.app.post(ctx, e)
	switch {
	case r.outcome == accepted:
		d.answered(e)
		return nil
	case errors.Is(ctx.Err(), context.Canceled): // the inbox starts again, and parks nothing
		return ctx.Err()
	case r.outcome == unavailable:
		return d.pauses.pause(r)
	case r.outcome == refused:
		if after := d.app.probe(ctx); !after.alive() { // many applications answer 500 while their database is down
			return d.pauses.pause(after)
		}
		d.answered(e)
		return errors.New(r.reason)
	}
	s.reason = r.reason
	if suspected && blames(before, r) {
		s.strikes++
	}
	if s.parked && s.strikes == maxStrikes && d.app.probe(ctx).alive() { // the others need no pause
		return s.failure()
	}
	d.remember(e, s)
	return d.pauses.pause(r)
}

// blames reports whether an unanswered request counts against its event. Against a proxy's 502 or 504, only a successful probe
// shows that the application was up: the proxy itself may have refused the GET.
func blames(probe, request reply) bool { return request.status == 0 || probe.outcome == accepted }

func (s suspect) failure() error {
	return fmt.Errorf("the event crashes or hangs the application, which is otherwise up: %s", s.reason)
}

func (d *deliverer) lookUp(e *inbox.Event) (suspect, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s, found := d.suspects[e.ID]
	return s, found
}

func (d *deliverer) remember(e *inbox.Event, s suspect) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.suspects[e.ID] = s
}

// answered notes that the application has accepted or refused an event.
func (d *deliverer) answered(e *inbox.Event) {
	d.pauses.recovered()
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.suspects, e.ID)
}
