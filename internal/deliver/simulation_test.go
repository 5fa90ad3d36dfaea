package deliver

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

var (
	histories = flag.Uint64("histories", 0, "how many histories the simulation draws; the default is 10, or 1000 with TEST_LONG=1")
	firstSeed = flag.Uint64("seed", 1, "the seed of the first history")
	tracing   = flag.Bool("requests", false, "print each request of the simulation")
)

const (
	faultsLast = 10 * time.Minute
	// recoversIn is how long after the last fault the rate is measured. The first request of an event that hangs or kills is a fault too.
	recoversIn = 5 * time.Minute
	// reportedIn is how long a bad event may take to reach the operator, once the backlog is gone.
	reportedIn = 30 * time.Minute
)

// scenario is what a seed draws.
type scenario struct {
	App        appSpec
	Workers    int
	Timeout    time.Duration
	Aggregates int
	// Load is the part of the possible rate at which events arrive before the measurement. Above 1, there is always a backlog.
	Load float64
	// A Share of all events has the CommonFlaw, to the end. RareFlaws are those of single events.
	CommonFlaw flaw
	Share      float64
	RareFlaws  []flaw
	// Blocking puts those single events into the aggregates of the good ones, until the operator discards them.
	Blocking bool
	Outages  []trouble
}

func oneOf[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func drawScenario(r *rand.Rand) scenario {
	const s = time.Second
	c := scenario{
		Workers: oneOf(r, 1, 2, 8, 8, 8, 32), Timeout: oneOf(r, 5*s, 30*s, 30*s),
		Aggregates: oneOf(r, 1, 4, 30, 200), Load: oneOf(r, 0.01, 0.1, 0.3, 2),
		CommonFlaw: oneOf(r, getsError, getsBusy, getsBlocked, panics), Share: oneOf(r, 0, 0, 0.02, 0.1, 0.33),
		Blocking: r.IntN(4) == 0,
	}
	c.App = appSpec{
		Threads: oneOf(r, 1, 4, 16, 1000), Queue: oneOf(r, 0, 0, 0, 2),
		Latency:  oneOf(r, s/50, s/10, s/2, c.Timeout/6, c.Timeout/3),
		HangsFor: oneOf(r, c.Timeout, 2*c.Timeout), RestartsIn: oneOf(r, s/2, 2*s, 15*s),
		Probe: oneOf(r, 204, 204, 204, 204, 404, 405, 500), ProbeLag: oneOf(r, 0, 0, 10*s), ProbeNeedsThread: r.IntN(3) > 0,
		Proxy: oneOf(r, 0, 0, 502, 502, 503),
	}
	c.App.HealthPath = c.App.Probe == 204 && r.IntN(2) == 0

	if r.IntN(3) == 0 {
		c.App.Limit, c.App.LimitStatus = oneOf(r, 1.0, 5, 20), oneOf(r, 429, 429, 503)
		c.App.Burst, c.App.LimitWindow, c.App.AnnouncesWindow = oneOf(r, 1, 3, 50), oneOf(r, 0, 0, s, 10*s), r.IntN(2) == 0
	}
	for range oneOf(r, 0, 1, 3, 6) {
		c.RareFlaws = append(c.RareFlaws, oneOf(r, getsError, getsBusy, getsBlocked, panics, hangs, hangs, kills))
	}
	for range r.IntN(5) {
		c.Outages = append(c.Outages, oneOf(r, stopped, stopped, frozen, databaseDown, databaseDown, noRoute, maintenance, wrongToken, shedding))
	}

	c.avoidNamedLimits()

	// These two only bound the cost of a history.
	for c.possibleRate() > 30 {
		c.App.Latency *= 2
	}
	if c.possibleRate() > 5 {
		c.Load = min(c.Load, 0.1)
	}
	return c
}

// avoidNamedLimits removes the combinations that docs/deliver.md names under "Limits".
func (c *scenario) avoidNamedLimits() {
	// A crash that a proxy reports as 503 looks like any other outage.
	if c.App.Proxy == 503 && slices.Contains(c.RareFlaws, kills) {
		c.App.Proxy = 502
	}

	// Requests that a full queue refuses would use up the rate limit.
	if c.App.Limit > 0 {
		c.App.Queue = 0
	}

	// A limit that answers with 503 cannot be told from an outage, or from many events that get 503.
	if c.Share > 0 {
		c.App.LimitStatus = 429
		if c.CommonFlaw == getsBusy || c.CommonFlaw == panics && c.App.Proxy == 503 {
			c.App.Queue = 0
		}
	}
}

// possibleRate returns how many good events in a second the application, the workers and the aggregates allow, if each bad one is sent once.
func (c *scenario) possibleRate() float64 {
	requests := float64(min(c.App.Threads, c.Workers)) / c.App.Latency.Seconds()
	if c.App.Limit > 0 {
		probes := 0.0 // A limit in the manual: they count too.
		if c.CommonFlaw == getsError || c.CommonFlaw == panics {
			probes = c.Share
		}
		requests = min(requests, c.App.Limit/(1+probes))
	}
	return min(requests*(1-c.Share), float64(c.Aggregates)/c.App.Latency.Seconds())
}

func TestSimulatedHistoriesKeepThePromises(t *testing.T) {
	count := cmp.Or(*histories, uint64(testkit.Repeats(10, 1000)))
	for seed := *firstSeed; seed < *firstSeed+count; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { newTrial(t, seed).run() })
		})
	}
}

// trial is one history with its oracle, which knows the true cause of each failure.
type trial struct {
	*simulation
	scenario scenario
	draw     *rand.Rand

	// credit is the part of the next event that is due, and turn the number of good events so far.
	credit float64
	turn   int
	// unreported holds the bad events that have not reached the operator.
	unreported []*simEvent
	// movedAt is when a good event was last accepted, or none was waiting.
	movedAt time.Time
	// reportedAt is when an event was last reported as failing.
	reportedAt time.Time
	// parkedBy counts the good events that each outage has moved to the table.
	parkedBy map[*outage]int
}

func newTrial(t *testing.T, seed uint64) *trial {
	h := &trial{draw: rand.New(rand.NewPCG(seed, 0)), movedAt: time.Now(), parkedBy: map[*outage]int{}}
	h.scenario = drawScenario(h.draw)
	t.Logf("%+v", h.scenario)

	h.simulation = newSimulation(t, h.scenario.App, Options{Workers: h.scenario.Workers, Timeout: h.scenario.Timeout}, seed)
	h.discards = h.scenario.Blocking
	h.observe = h.checkResult
	return h
}

func (h *trial) fail(format string, args ...any) {
	if !h.t.Failed() {
		h.t.Errorf("at %s: %s", time.Now().UTC().Format(time.TimeOnly), fmt.Sprintf(format, args...))
	}
}

func (h *trial) run() {
	if h.Probe == 500 { // A limit in the manual: until an event is accepted, such a probe means that the application is down.
		h.live(time.Hour, h.scenario.Load, func() bool { return h.accepted > 1 })
	}

	rare := h.causeFaults()
	isOver := func() bool {
		return len(h.outages) == 0 && !slices.ContainsFunc(rare, func(e *simEvent) bool { return e.requests == 0 || h.discards && !e.reported })
	}
	// A limit in the manual: a backlog delays the retries that find a bad event.
	if !h.live(faultsLast, h.scenario.Load, isOver) && !h.live(3*time.Hour, 0.01, isOver) {
		h.fail("stuck: bad events were never sent, or cannot be discarded")
	}
	h.live(recoversIn, h.scenario.Load, nil)
	h.checkRate()

	h.scenario.Share = 0
	h.discards = true
	if !h.live(time.Hour, 0, func() bool { return h.pending == 0 }) {
		h.fail("stuck: %d good events are left", h.pending)
	}
	if !h.live(reportedIn, 0.01, func() bool { return len(h.unreported) == 0 }) {
		h.fail("unreported: %d bad events, such as %+v", len(h.unreported), h.unreported[0])
	}
}

// causeFaults lets the outages and the single bad events happen at random times, and returns these events.
func (h *trial) causeFaults() (rare []*simEvent) {
	var faults []func()
	for _, what := range h.scenario.Outages {
		length := oneOf(h.draw, time.Second, 8*time.Second, 40*time.Second, 3*time.Minute) + time.Duration(h.draw.Int64N(1e9))
		faults = append(faults, func() {
			trace("OUTAGE", what, length)
			h.suffer(what, length)
		})
	}
	for _, f := range h.scenario.RareFlaws {
		aggregate := ownAggregate
		if h.scenario.Blocking {
			aggregate = h.draw.IntN(h.scenario.Aggregates)
		}
		faults = append(faults, func() { rare = append(rare, h.publishBad(aggregate, f)) })
	}

	for _, i := range h.draw.Perm(len(faults)) {
		h.live(oneOf(h.draw, 0, 10*time.Second, faultsLast/time.Duration(len(faults))), h.scenario.Load, nil)
		faults[i]()
	}
	return rare
}

func (h *trial) publishBad(aggregate int, f flaw) *simEvent {
	e := h.publish(aggregate, f)
	h.unreported = append(h.unreported, e)
	return e
}

// live publishes events and watches as an operator, for a time or until done. It reports whether done was true.
func (h *trial) live(span time.Duration, load float64, done func() bool) bool {
	for range span / time.Second {
		if h.t.Failed() || done != nil && done() {
			return true
		}
		h.feed(load)
		h.pass(time.Second)
		h.checkWhatIsShown()
	}
	return false
}

// feed publishes the events of one second. Like the inbox, it reads only so far ahead.
func (h *trial) feed(load float64) {
	c := &h.scenario
	readAhead := max(2*c.Workers, int(20*c.possibleRate()), 10)
	h.credit += load * c.possibleRate()
	if load > 1 {
		h.credit = float64(readAhead)
	}

	for ; h.credit >= 1; h.credit-- {
		// An aggregate whose first event is in the table takes no memory.
		h.turn++
		events := h.aggregates[h.turn%c.Aggregates]
		if len(events) > readAhead/c.Aggregates || h.pending >= 4*readAhead {
			continue
		}

		h.publish(h.turn%c.Aggregates, good)
		for h.draw.Float64() < c.Share {
			h.publishBad(ownAggregate, c.CommonFlaw)
		}
	}
}

// checkResult is the oracle for attempts, and for what an outage moves to the table.
func (h *trial) checkResult(e *simEvent, result receiver.Result) {
	if result.Outcome == receiver.Accepted {
		h.movedAt = time.Now()
	}
	if result.Reason != "" {
		h.reportedAt = time.Now()
	}

	o := h.causes[e.ID]
	if !e.isGood() || o == nil {
		return
	}

	if o.trouble == stopped || o.trouble == frozen {
		e.crashes[o] = true
	}
	outlastsProbe := o.probed || o.ended.Sub(o.firstFailure) > 2*probeTimeout // Another probe may be under way.
	if !outlastsProbe || !h.probeShows(o) {
		return
	}

	// A limit in the manual: an event that meets three crashes looks like their cause.
	if result.Outcome == receiver.Failed && len(e.crashes) < 3 {
		h.fail("attempt: good event %s has used one up in the outage %q", e.ID, o.trouble)
	}
	if result.Outcome == receiver.Aside && !e.inTable {
		h.parkedBy[o]++
	}
	if h.parkedBy[o] > h.scenario.Workers {
		h.fail("copy: the outage %q has moved %d events to the table", o.trouble, h.parkedBy[o])
	}
}

// checkWhatIsShown is the oracle for waits, and notes which bad events an operator can find.
func (h *trial) checkWhatIsShown() {
	wait := h.controller.Waiting()
	waits := wait.Cause != ""
	h.unreported = slices.DeleteFunc(h.unreported, func(e *simEvent) bool {
		e.reported = e.failing || e.inTable && waits && time.Since(wait.Since) > time.Minute
		return e.reported
	})

	if !h.goodEventWaits() {
		h.movedAt = time.Now()
	}
	if !waits && time.Since(h.movedAt) > time.Minute {
		for _, o := range h.outages {
			if time.Since(o.began) > time.Minute && (o.trouble != databaseDown || h.probeShows(o)) {
				h.fail("hidden: the outage %q is not shown", o.trouble)
			}
		}
		if time.Since(h.reportedAt) > time.Minute && !h.anyFailing() {
			h.fail("silent: nothing was accepted for a minute, and nothing is shown")
		}
	}
}

// goodEventWaits reports whether a good event waits that is neither reported as failing, nor behind such an event.
func (h *trial) goodEventWaits() bool {
	for aggregate := 0; aggregate < h.scenario.Aggregates && h.pending > 0; aggregate++ {
		if events := h.aggregates[aggregate]; len(events) > 0 && events[0].isGood() && !events[0].failing {
			return true
		}
	}
	return false
}

func (h *trial) anyFailing() bool {
	for _, events := range h.aggregates {
		if len(events) > 0 && events[0].failing {
			return true
		}
	}
	return false
}

// checkRate is the oracle for the rate of good events in a backlog.
func (h *trial) checkRate() {
	possible := h.scenario.possibleRate()
	span := max(2*time.Minute, time.Duration(200/possible)*time.Second)
	if slices.Contains(h.scenario.RareFlaws, hangs) || slices.Contains(h.scenario.RareFlaws, kills) { // Each of their retries costs long.
		span = max(span, 5*time.Minute)
	}

	before := h.accepted
	trace("MEASURE")
	h.live(span, 2, nil)
	if used := float64(h.accepted-before) / span.Seconds() / possible; used < 0.4 {
		h.fail("slow: good events flow at %.2f of %.1f a second", used, possible)
	}
}
