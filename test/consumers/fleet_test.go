package consumers_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// consumerUser has the permissions that inbox/README.md requires. A violation fails the test.
const consumerUser = `no_auth_user: anyone
authorization { users: [{user: anyone, password: anyone}, {user: consumer, password: consumer, permissions: {
	subscribe: ["_INBOX.>"]
	publish: ["$JS.API.STREAM.INFO.OUTBOX", "$JS.API.STREAM.MSG.GET.OUTBOX", "$JS.API.DIRECT.GET.OUTBOX",
		"$JS.API.CONSUMER.*.OUTBOX.>", "$JS.API.CONSUMER.MSG.NEXT.OUTBOX.>"]
}}] }`

// fleet is a history that happens to tidegate deliver and to an inbox, each in the bridge's database and in another.
type fleet struct {
	*history
	// services are those whose subjects are active.
	services           []*service
	elsewhere, natsURL string
	partitions         int
}

// newFleet returns a history without services. Odd seeds have the tables of release 0.7.0, and the fewest permissions in NATS.
func newFleet(t *testing.T, seed uint64) *fleet {
	released := seed%2 == 1
	var options []testkit.NATSOption
	if released {
		options = append(options, testkit.NATSConf(consumerUser))
	}
	f := &fleet{history: newHistory(t, []env.Mode{env.Slot, env.Mark}[seed/2%2], seed, options...)}
	f.elsewhere, f.natsURL = f.PG.PlainDatabase(t), f.Admin
	testkit.Exec(t, f.elsewhere, inbox.Schema)

	if released {
		f.natsURL = "nats://consumer:consumer@" + f.NATS.Address()
	} else {
		testkit.Exec(t, f.URL, receiver.AddWaitingSQL)
		testkit.Exec(t, f.elsewhere, receiver.AddWaitingSQL)
	}
	if seed%3 == 0 {
		f.partitions = 2
	}
	return f
}

// deploy starts the four kinds of a service that reads some aggregate types from now on.
func (f *fleet) deploy(name string, types ...string) (all []*service) {
	for _, program := range []string{"deliver", "inbox"} {
		for _, place := range []struct{ name, url string }{{"here", f.URL}, {"elsewhere", f.elsewhere}} {
			app := &handler{allowance: unlimited}
			app.changed.L = &app.mu
			all = append(all, &service{
				actor:    actor{history: f.history, name: name + "-" + program + "-" + place.name, ledger: ledger{types: types, from: len(f.events)}},
				delivers: program == "deliver", database: place.url, app: app,
			})
		}
	}
	f.launch(all)
	return all
}

// awaitActive waits until some services have the leases, and judges them from now on.
func (f *fleet) awaitActive(all []*service) {
	// A released lease is free at once. Other subjects would get an expired one after 30 seconds.
	const patience = 20 * time.Second
	f.services = all
	for _, s := range all {
		testkit.Eventually(f, patience, func() bool { return strings.Contains(s.log(), "consumer active") }, "%s becomes active", s.name)
	}
}

func (f *fleet) stopAll() {
	for _, s := range f.services {
		s.stop()
	}
}

// startAll starts services that were stopped.
func (f *fleet) startAll(all []*service) {
	f.launch(all)
	f.awaitActive(all)
}

func (f *fleet) changeApps(do func(*handler)) {
	for _, s := range f.services {
		s.app.change(do)
	}
}

func (f *fleet) expectWarning(text string) {
	for _, s := range f.services {
		s.warning = text
	}
}

// emit publishes events that take turns among some aggregates.
func (f *fleet) emit(aggregateType, eventType string, events, aggregates int) {
	testkit.Exec(f, f.URL, "SELECT tidegate.emit($1, (n % $4)::text, $2, '{}') FROM generate_series(1, $3::int) AS n", aggregateType, eventType, events, aggregates)
	f.AwaitAll(f.TB, timeout)
	for range events {
		f.events = append(f.events, must(f.stream.GetMsg(f.Context(), uint64(len(f.events)+1))))
	}
}

// emitSome publishes a few events of each aggregate type, in that order.
func (f *fleet) emitSome(types ...string) {
	for _, typ := range types {
		f.emit(typ, "e", 5+f.random.IntN(20), 5)
	}
}

// catchUp waits until the applications have accepted every event that can still arrive.
func (f *fleet) catchUp() {
	f.Helper()
	for _, s := range f.services {
		testkit.Drain(f, timeout, func() int { return s.truth().behind }, "%s gets its events", s.name)
	}
}

// awaitBeats waits until each lease was renewed some more times. A standby looks at it twice between two renewals.
func (f *fleet) awaitBeats(n int) {
	beats := map[*service]map[string]bool{}
	for _, s := range f.services {
		beats[s] = map[string]bool{}
	}
	f.awaitEach(fmt.Sprint(n, " renewals"), func(s *service) bool {
		beats[s][s.value("beat", "reader")] = true
		return len(beats[s]) > n
	})
}

// awaitEach asks about all services in each round, until a condition holds for all.
func (f *fleet) awaitEach(what string, condition func(*service) bool) {
	f.Helper()
	testkit.Drain(f, timeout, func() (left int) {
		for _, s := range f.services {
			if !condition(s) {
				left++
			}
		}
		return left
	}, "%s", what)
}
