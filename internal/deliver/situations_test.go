package deliver

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// quick is an application without limits.
var quick = appSpec{Threads: 1000, Latency: time.Millisecond, Probe: 204, ProbeNeedsThread: true, HangsFor: time.Minute, RestartsIn: 2 * time.Second}

// simulate runs a situation with the defaults of the command.
func simulate(t *testing.T, spec appSpec, situation func(*simulation)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		situation(newSimulation(t, spec, Options{Workers: 8, Timeout: 30 * time.Second}, 1))
	})
}

// publishMany publishes n events, each of its own aggregate.
func (s *simulation) publishMany(n int, f flaw) (events []*simEvent) {
	for range n {
		events = append(events, s.publish(ownAggregate, f))
	}
	return events
}

// drain fails unless all good events are accepted within a time.
func (s *simulation) drain(within time.Duration) {
	s.t.Helper()
	began := time.Now()
	for s.pending > 0 && time.Since(began) < 10*within {
		s.pass(within / 200)
	}
	if took := time.Since(began); took > within {
		s.t.Errorf("%d good events are left after %v, want none after %v", s.pending, took, within)
	}
}

func TestMostOfARateLimitIsUsedUntilTheLastEvent(t *testing.T) {
	var specs []appSpec
	spec := quick
	spec.LimitStatus = 429
	for _, spec.Limit = range []float64{1, 10, 200} {
		for _, spec.Burst = range []int{1, 3, 50} {
			specs = append(specs, spec)
		}
	}
	spec.Limit = 20
	for _, spec.LimitWindow = range []time.Duration{time.Second, 10 * time.Second} {
		for _, spec.AnnouncesWindow = range []bool{false, true} {
			specs = append(specs, spec)
		}
	}

	for _, spec := range specs {
		t.Run(fmt.Sprint(spec.Limit, spec.Burst, spec.LimitWindow, spec.AnnouncesWindow), func(t *testing.T) {
			simulate(t, spec, func(s *simulation) {
				events := max(300, 15*int(spec.Limit))
				s.publishMany(events, good)
				s.drain(time.Duration(float64(events) / spec.Limit / 0.7 * float64(time.Second)))
				if s.posts > 3*events+50 {
					s.t.Errorf("%d requests for %d events", s.posts, events)
				}
			})
		})
	}
}

func TestOutageGetsFewRequestsAndEndsAtOnce(t *testing.T) {
	for _, what := range []trouble{stopped, frozen, databaseDown, noRoute, maintenance, wrongToken, shedding} {
		t.Run(string(what), func(t *testing.T) {
			simulate(t, quick, func(s *simulation) {
				s.publishMany(1, good)
				s.drain(time.Second)

				s.suffer(what, 50*time.Second)
				events := s.publishMany(1000, good)
				s.pass(50*time.Second - time.Millisecond)
				if s.posts > 150 || s.controller.Waiting().Cause == "" {
					s.t.Errorf("%d requests in 50 s, and the wait is %+v", s.posts, s.controller.Waiting())
				}

				s.drain(3 * time.Second)
				for _, e := range events {
					if e.inTable {
						s.t.Fatalf("the outage has moved an event to the table: %+v", e)
					}
				}
			})
		})
	}
}

func TestRefusedEventsDoNotSlowTheOthers(t *testing.T) {
	for _, every := range []int{100, 10, 3} {
		simulate(t, quick, func(s *simulation) {
			for range 1000 / every {
				s.publishMany(every-1, good)
				s.publishMany(1, getsBusy)
			}
			const unslowed = 1000 * 2 * time.Millisecond / 8
			s.drain(unslowed * 10 / 7)
		})
	}
}

func TestGoodEventIsFoundBehindALongRowOfRefusedOnes(t *testing.T) {
	simulate(t, quick, func(s *simulation) {
		s.publishMany(500, getsBlocked)
		s.pass(10 * time.Second)
		s.publishMany(1, good)
		s.drain(5 * time.Second)
	})
}

func TestApplicationWithOneThreadIsNotFlooded(t *testing.T) {
	spec := quick
	spec.Threads = 1
	for _, spec.Latency = range []time.Duration{time.Second, 5 * time.Second, 10 * time.Second, 20 * time.Second} {
		for _, spec.ProbeNeedsThread = range []bool{true, false} {
			t.Run(fmt.Sprint(spec.Latency, spec.ProbeNeedsThread), func(t *testing.T) {
				simulate(t, spec, func(s *simulation) {
					events := s.publishMany(100, good)
					s.drain(160 * spec.Latency)
					for _, e := range events {
						if e.failing {
							s.t.Fatalf("a good event was reported as failing: %+v", e)
						}
					}
				})
			})
		}
	}
}

func TestHangingEventsHoldUpNoOtherRetry(t *testing.T) {
	for _, once := range []flaw{getsError, getsBusy, panics} {
		simulate(t, quick, func(s *simulation) {
			s.publishMany(130, hangs)
			s.pass(25 * time.Minute)

			e := s.publish(ownAggregate, once)
			for e.requests == 0 {
				s.pass(10 * time.Millisecond)
			}
			s.repair(e)
			if once == panics { // It shares one place with them.
				s.drain(70 * time.Second)
			}
			s.drain(3 * time.Second)
		})
	}
}

// repair makes bad events good.
func (s *simulation) repair(events ...*simEvent) {
	for _, e := range events {
		e.Subject = string(good)
		s.pending++
	}
}

func TestSuspectsDrainTogetherOnceTheBugIsFixed(t *testing.T) {
	spec := quick
	spec.Latency = time.Second
	simulate(t, spec, func(s *simulation) {
		events := s.publishMany(96, panics)
		s.pass(time.Minute)
		s.repair(events...)
		s.drain(35 * time.Second)
	})
}

// Each case has one bad event. Its first request is followed by ten minutes in which other events flow, or none does.
func TestWhatBecomesOfABadEvent(t *testing.T) {
	const usesAttempts, failing, waits = "uses attempts", "is reported without attempts", "waits in the table"
	for _, c := range []struct {
		flaw               flaw
		probe, proxy       int
		alone, amongOthers string
	}{
		{getsError, 204, 0, usesAttempts, usesAttempts},
		{getsError, 404, 0, usesAttempts, usesAttempts},
		{getsError, 500, 0, waits, failing},
		{getsBusy, 204, 0, waits, failing},
		{getsBlocked, 405, 0, waits, failing},
		{panics, 405, 0, usesAttempts, usesAttempts},
		{panics, 204, 502, usesAttempts, usesAttempts},
		{panics, 405, 502, waits, usesAttempts},
		{panics, 204, 503, waits, failing},
		{hangs, 204, 0, usesAttempts, usesAttempts},
		{kills, 204, 0, usesAttempts, usesAttempts},
		{kills, 405, 502, usesAttempts, usesAttempts},
	} {
		for others, want := range []string{c.alone, c.amongOthers} {
			spec := quick
			spec.Probe, spec.Proxy = c.probe, c.proxy
			simulate(t, spec, func(s *simulation) {
				s.publishMany(1, good)
				s.pass(3 * time.Second)

				e := s.publish(ownAggregate, c.flaw)
				for range 600 {
					s.pass(time.Second)
					s.publishMany(others, good)
				}

				got := "is not shown"
				switch {
				case e.attempts > 0:
					got = usesAttempts
				case e.failing:
					got = failing
				case e.inTable && s.controller.Waiting().Cause != "":
					got = waits
				}
				if got != want {
					s.t.Errorf("%+v, with %d other events in a second: it %s", c, others, got)
				}
			})
		}
	}
}
