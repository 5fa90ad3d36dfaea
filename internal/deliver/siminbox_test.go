package deliver

import (
	"context"
	"errors"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// simEvent is an event, and what the inbox's table says about it.
type simEvent struct {
	receiver.Event
	requests, attempts int
	inTable, failing   bool
	accepted           bool
	// reported means that an operator has been led to it.
	reported bool
	// crashes holds the stops and freezes of the application that have made it fail.
	crashes map[*outage]bool
}

func (e *simEvent) isGood() bool { return flaw(e.Subject) == good }

// simulation is the real controller between a simApp and a model of the inbox. The application's mutex guards all of it.
type simulation struct {
	*simApp
	t          *testing.T
	controller *controller
	lanes      sync.WaitGroup
	// discards means that an operator discards each bad event that is reported.
	discards bool
	// observe is called after each request, before the event is changed.
	observe func(*simEvent, receiver.Result)

	aggregates map[int][]*simEvent
	published  int
	// pending counts the good events that are not accepted yet.
	pending, accepted int
}

// newSimulation must be called in a bubble of testing/synctest.
func newSimulation(t *testing.T, spec appSpec, o Options, seed uint64) *simulation {
	if spec.HealthPath {
		o.HealthPath = "/health"
	}
	s := &simulation{t: t, simApp: newSimApp(spec, o.Timeout, seed), aggregates: map[int][]*simEvent{}, observe: func(*simEvent, receiver.Result) {}}
	s.controller = newController(s.simApp, o)
	s.lanes.Go(func() { s.controller.watch(t.Context()) })

	s.mu.Lock() // The test holds it, except while it lets time pass.
	t.Cleanup(func() {
		s.mu.Unlock()
		s.lanes.Wait()
		s.work.Wait()
	})
	return s
}

func (s *simulation) pass(d time.Duration) { s.unlocked(func() { sleep(s.t.Context(), d) }) }

// ownAggregate stands for an aggregate that has no other event.
const ownAggregate = -1

func (s *simulation) publish(aggregate int, f flaw) *simEvent {
	s.published++
	e := &simEvent{Event: receiver.Event{ID: strconv.Itoa(s.published), Subject: string(f)}, crashes: map[*outage]bool{}}
	if f == good {
		s.pending++
	}
	if aggregate == ownAggregate {
		aggregate = -s.published
	}

	s.aggregates[aggregate] = append(s.aggregates[aggregate], e)
	if len(s.aggregates[aggregate]) == 1 {
		s.lanes.Go(func() { s.runLane(s.t.Context(), aggregate) })
	}
	return e
}

// runLane sends the events of an aggregate in order.
func (s *simulation) runLane(ctx context.Context, aggregate int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for len(s.aggregates[aggregate]) > 0 && ctx.Err() == nil {
		e := s.aggregates[aggregate][0]
		if e.accepted || e.reported && s.discards {
			s.aggregates[aggregate] = s.aggregates[aggregate][1:]
			continue
		}

		var result receiver.Result
		var err error
		s.unlocked(func() { result, err = s.send(ctx, e) })
		switch {
		case ctx.Err() != nil:
		case errors.Is(err, receiver.ErrAside):
			s.pass(s.record(e, receiver.Result{Outcome: receiver.Aside}))
		default:
			e.requests++
			trace("  event", e.ID, result, "window", s.controller.Window(), s.controller.Waiting().Cause)
			s.observe(e, result)
			s.pass(s.record(e, result))
		}
	}
	delete(s.aggregates, aggregate)
}

func (s *simulation) send(ctx context.Context, e *simEvent) (receiver.Result, error) {
	stagger(e.ID)
	turn, err := s.controller.Await(ctx, e.ID)
	if err != nil {
		return receiver.Result{}, err
	}
	stagger(e.ID)
	return turn.Send(ctx, &e.Event), nil
}

// record does with a result what the inbox does, and returns how long the lane waits.
func (s *simulation) record(e *simEvent, result receiver.Result) time.Duration {
	const commit, beat = time.Millisecond, time.Second
	switch result.Outcome {
	case receiver.Accepted:
		e.accepted = true
		s.accepted++
		s.pending--
		return commit
	case receiver.Failed:
		result.After = min(time.Second<<(2*min(e.attempts, 6)), time.Hour)
		if e.attempts++; e.attempts >= 16 {
			result.After = 1000 * time.Hour
		}
		e.inTable, e.failing = true, true
	case receiver.Aside:
		e.inTable = true
		e.failing = e.failing || result.Reason != ""
	}

	if !e.inTable {
		return result.After
	}
	return time.Until(time.Now().Add(result.After + beat).Truncate(beat))
}
