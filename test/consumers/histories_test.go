package consumers_test

import (
	"fmt"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// SEED is the first seed, and PROGRAM another program to test. The inbox is always that of this checkout.
func TestWhatIsBehindFailedAndLostAgreesWithTheLedger(t *testing.T) {
	t.Parallel()
	for name, happen := range map[string]func(*fleet){
		"backlog":  (*fleet).healthyBacklog,
		"failures": (*fleet).failingEvents,
		"loss":     (*fleet).lossWithoutTheBridge,
		"misspelt": (*fleet).misspeltFilter,
		"outage":   (*fleet).longOutage,
		"rival":    (*fleet).copiedDeployment,
		"rollout":  (*fleet).rollingUpdate,
	} {
		for i := range uint64(testkit.Repeats(1, 4)) {
			seed := firstSeed() + i
			t.Run(fmt.Sprintf("%s-%d", name, seed), func(t *testing.T) {
				if name == "outage" || name == "misspelt" {
					testkit.Long(t)
				}
				happen(newFleet(t, seed))
			})
		}
	}
}

// healthyBacklog has more events of a few aggregates than fit into memory, so that they move to the table and fill it.
func (f *fleet) healthyBacklog() {
	f.awaitActive(f.deploy("slow", "a"))
	f.changeApps(func(h *handler) { h.allowance = 0 })
	f.emit("a", "e", 1300+f.random.IntN(200), 1+f.random.IntN(workers-1))
	f.compare("while the backlog is in the stream")

	f.awaitEach("the table is full", func(s *service) bool {
		isFull := s.value(fmt.Sprint("count(*) >= ", maxParked), "parked") == "true"
		if !isFull { // An aggregate makes room only between two events.
			s.app.change(func(h *handler) { h.allowance = 1 })
		}
		return isFull
	})
	f.compareWithMetrics("while the backlog is in the table")

	f.changeApps(resume)
	f.catchUp()
	f.compare("after the backlog")
	f.wantNoAlarm()
}

// failingEvents blocks some aggregates, until the application is fixed.
func (f *fleet) failingEvents() {
	f.awaitActive(f.deploy("buggy", "a", "b"))
	f.emitSome("a", "c")
	blocked := 1 + f.random.IntN(3)
	f.emit("a", poisoned, blocked, blocked)
	f.emitSome("a", "c", "b")
	f.awaitEach("the events fail", func(s *service) bool { return s.truth().failed == blocked })
	f.compareWithMetrics("while events fail")
	f.compareWithoutURL()

	f.changeApps(func(h *handler) { h.fixed = true })
	for _, s := range f.services {
		f.run(0, "consumers", "retry", s.name, "--all", "--timeout", "0", "--inbox-url", s.database)
	}
	f.catchUp()
	f.compare("after the retry")
}

// lossWithoutTheBridge lets events expire that no bridge has seen unread. The consumers return first, and read on.
func (f *fleet) lossWithoutTheBridge() {
	f.awaitActive(slices.Concat(f.deploy("all", aggregateTypes...), f.deploy("some", f.filter()...)))
	f.emitSome(aggregateTypes...)
	f.catchUp()
	f.stopAll()

	// The bridge has to publish the events, so it is kept from seeing the consumers meanwhile.
	testkit.Exec(f, f.URL, "ALTER SCHEMA tidegate_inbox RENAME TO hidden")
	f.durable(jetstream.ConsumerConfig{Durable: "witness", FilterSubject: "outbox.none.*"})
	f.restart()
	f.emitSome(aggregateTypes...)
	testkit.Eventually(f, timeout, func() bool {
		return f.bridge.Metric(f, "tidegate_consumers") == 1
	}, "the bridge sees only the witness")
	f.AwaitConfirmed(f.TB, timeout)
	env.Stop(f, f.bridge)
	testkit.Exec(f, f.URL, "ALTER SCHEMA hidden RENAME TO tidegate_inbox")
	f.expire()
	f.compare("after the expiry")

	f.startAll(f.services)
	f.awaitBeats(1)
	f.compare("after the consumers have returned")
	f.bridge = f.Start(f)
	f.setMaxAge(7 * 24 * time.Hour)
	f.emitSome(aggregateTypes...)
	f.catchUp()
	f.stopAll()
	f.startAll(f.services)
	f.compare("after they have read on, and restarted")
	f.comparePages("after the loss")
}

// misspeltFilter has a filter that is near the stored subjects, and one whose events merely have not come yet.
func (f *fleet) misspeltFilter() {
	pairs := [][2]string{{"order", "Order"}, {"orders", "order"}, {"order_item", "OrderItem"}, {"invoce", "invoice"}}
	pair := pairs[f.random.IntN(len(pairs))]
	wanted, stored := pair[0], pair[1]
	f.awaitActive(f.deploy("misspelt", wanted))
	f.expectWarning("outbox." + stored + ".")
	f.awaitActive(slices.Concat(f.services, f.deploy("quiet", "refund")))
	f.emitSome("a", stored)
	f.compare("while nothing matches")
	f.compareWithoutURL()

	f.emitSome(wanted)
	f.expectWarning("")
	f.catchUp()
	f.compare("once both spellings are in use")
}

// longOutage lasts until NATS has removed the idle readers, and the backlog grows afterwards.
func (f *fleet) longOutage() {
	settings := f.stream.CachedInfo().Config
	settings.ConsumerLimits.InactiveThreshold = 3 * time.Second
	must(f.JS.UpdateStream(f.Context(), settings))
	f.awaitActive(f.deploy("down", "a"))
	f.emitSome("a", "b")
	f.catchUp()

	f.changeApps(func(h *handler) { h.down = true })
	f.emit("a", "e", 2500+f.random.IntN(500), 500)
	testkit.Eventually(f, timeout, func() bool { return must(f.stream.Info(f.Context())).State.Consumers == 0 }, "NATS removes the readers")
	f.emitSome("a", "b")
	f.compareWithMetrics("without the readers")

	f.changeApps(resume)
	f.catchUp()
	f.compareWithMetrics("after the outage")
}

const otherSubjects = "other subjects"

// copiedDeployment has the name of another one, and other subjects. It stands by during an outage, and takes over at a stop.
func (f *fleet) copiedDeployment() {
	originals := f.deploy("shop", "a")
	f.awaitActive(originals)
	f.emitSome("a")
	f.catchUp()
	copies := f.deploy("shop", "b")
	f.outageBeside(copies)

	f.handOver(copies)
	f.emitSome("a", "b")
	f.catchUp()
	f.stopAll()
	for _, s := range originals {
		s.skipped = s.missing()
	}
	f.startAll(originals)
	f.emitSome("a")
	f.catchUp()
	f.expectWarning("passed over")
	f.rewind(f.compare("after the former subjects have returned"))
}

// outageBeside checks that no event of an outage is lost to instances that stand by with other subjects.
func (f *fleet) outageBeside(rivals []*service) {
	f.changeApps(func(h *handler) { h.down = true })
	f.emitSome("a", "b", "a")
	f.awaitEach("tidegate deliver offers its lease", func(s *service) bool {
		offers := s.delivers && f.partitions == 0
		return !offers || s.value(receiver.OfferedSQL, "reader") == "true" || slices.ContainsFunc(rivals, (*service).isActive)
	})
	f.awaitBeats(2)
	if i := slices.IndexFunc(rivals, (*service).isActive); i >= 0 {
		f.Fatalf("other subjects have taken over from %s during its outage", rivals[i].name)
	}

	f.expectWarning(otherSubjects)
	f.compare("during the outage")
	f.changeApps(resume)
	f.catchUp()
	f.compare("after the outage")
}

// handOver stops the services, whose successors stand by. The last event must be one that they have accepted.
func (f *fleet) handOver(successors []*service) {
	f.stopAll()
	for _, s := range successors {
		s.from = len(f.events)
	}
	f.awaitActive(successors)
}

var rewindStatement = regexp.MustCompile(`UPDATE .*;`)

// rewind runs the advised statements, which must bring each skipped event once.
func (f *fleet) rewind(r report) {
	f.stopAll()
	for _, s := range f.services {
		advice := s.claimIn(r.Consumers).Advice
		if !rewindStatement.MatchString(advice) {
			f.Fatalf("%s: no statement is advised in %q", s.name, advice)
		}
		testkit.Exec(f, s.database, rewindStatement.FindString(advice))
		s.skipped, s.warning = nil, ""
	}
	f.startAll(f.services)
	f.catchUp()
	f.compare("after the advice was followed")
}

// rollingUpdate adds a subject, removes one, or does both. The new instances start before the old ones stop.
func (f *fleet) rollingUpdate() {
	f.awaitActive(f.deploy("shop", "a", "b"))
	successors := f.deploy("shop", [][]string{{"a"}, {"a", "c"}, aggregateTypes}[f.random.IntN(3)]...)
	f.emitSome("c", "b", "a")
	f.catchUp()
	f.expectWarning(otherSubjects)
	f.compare("while both versions run")
	if testkit.IsLong() { // A loss would still page after the update.
		f.comparePages("while both versions run")
	}
	f.wantNoAlarm()

	f.handOver(successors)
	f.emitSome("c", "b", "a")
	f.catchUp()
	f.compare("after the update")
	f.comparePages("after the update")
	f.wantNoAlarm()
}
