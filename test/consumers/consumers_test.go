package consumers_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/inbox/inboxprom"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

// ledger is what the test knows of a consumer.
type ledger struct {
	types    []string // that it subscribes to
	from     int      // the index of its first event
	finished map[string]bool
}

// Consumers begin at random places, with random filters, and finish random events. Then more events follow.
func TestNumbersEqualAnIndependentCount(t *testing.T) {
	s := start(t, env.Options{})
	random, types := rand.New(rand.NewPCG(1, 2)), []string{"a", "b", "c"}
	stream := must(s.JS.Stream(t.Context(), env.Stream))
	var events []*jetstream.RawStreamMsg
	write := func() {
		for range 4 {
			s.write(types[random.IntN(3)], random.IntN(5), "e")
			events = append(events, must(stream.GetMsg(t.Context(), uint64(len(events)+1))))
		}
	}
	ledgers := map[string]*ledger{}
	for i := range 16 {
		name, l := fmt.Sprint("c", i), &ledger{types: types[random.IntN(3):], finished: map[string]bool{}}
		ledgers[name] = l
		var subjects []string
		for _, typ := range l.types[:len(l.types)%3] {
			subjects = append(subjects, "outbox."+typ+".*")
		}
		if i%4 == 3 {
			_, stop := s.inbox(inbox.Config{Name: name, Subjects: subjects, Partitions: i % 8 / 4 * 3})
			// It applies all older events, however slow the machine is. It is stopped anywhere in the next ones.
			older := 0
			for index, e := range events {
				if l.fate(index, e) == "waiting" {
					older++
				}
			}
			s.await(fmt.Sprintf("count(*) = %d FROM applied WHERE consumer = '%s'", older, name))
			write()
			stop()
			testkit.Exec(t, s.URL, "UPDATE tidegate_inbox.reader SET seq = seq / 2, seen = 0, stored = 0 WHERE consumer = 'c7'") // as after a kill
			for _, id := range testkit.Column[string](t, s.URL, "SELECT id::text FROM applied WHERE consumer = $1", name) {
				l.finished[id] = true
			}
			continue
		}
		c := jetstream.ConsumerConfig{Durable: name, FilterSubjects: subjects}
		if i%4 == 1 {
			c.DeliverPolicy, l.from = jetstream.DeliverNewPolicy, len(events)
		}
		consumer := s.durable(c)
		write()
		for m := range must(consumer.FetchNoWait(1 + random.IntN(len(events)))).Messages() {
			if random.IntN(4) > 0 {
				l.finished[m.Headers().Get("Tidegate-Id")] = must(true, m.DoubleAck(t.Context()))
			}
		}
	}
	write()
	s.durable(jetstream.ConsumerConfig{InactiveThreshold: 5 * time.Minute}) // a temporary one

	listed := s.show(0, "consumers")
	if len(listed) != len(ledgers) {
		t.Errorf("%d of %d consumers are listed", len(listed), len(ledgers))
	}
	for name, l := range ledgers {
		var unread []time.Time
		for i, e := range events {
			if l.fate(i, e) == "waiting" {
				unread = append(unread, e.Time)
			}
		}
		c, oldest := listed[name], append(unread, time.Time{})[0]
		rightAge := c.Oldest.Equal(oldest) || c.Estimate && c.Oldest.Before(oldest)
		if *c.Behind != len(unread) || c.AtMost || !rightAge {
			t.Errorf("%s has %d unread events since %v, and is shown with %d: %+v", name, len(unread), oldest, *c.Behind, c)
		}
	}
	answers := map[string]int{}
	for i := 0; i < len(events); i += 5 {
		for name, c := range s.show(0, "explain", events[i].Header.Get("Tidegate-Id")) {
			answers[c.State]++
			if want := ledgers[name].fate(i, events[i]); c.State != want && c.State != "unknown" {
				t.Errorf("event %d is %s for %s, not %s", i, want, name, c.State)
			}
		}
	}
	if len(answers) != 4 || answers["unknown"] > answers["done"] {
		t.Errorf("explain answers %v", answers)
	}
}

func (l *ledger) fate(index int, e *jetstream.RawStreamMsg) string {
	switch {
	case index < l.from || !slices.Contains(l.types, e.Header.Get("Tidegate-Aggregate-Type")):
		return "not_subscribed"
	case l.finished[e.Header.Get("Tidegate-Id")]:
		return "done"
	}
	return "waiting"
}

func TestAPoisonedEventIsFoundAndRetriedWithThePrintedGrants(t *testing.T) {
	s := start(t, env.Options{Mode: env.Mark})
	const name = "bill\x1b[2Jing"
	testkit.Exec(t, s.URL, "INSERT INTO poison VALUES ('bad'), ('worse')")
	s.inbox(inbox.Config{Name: name})
	bad, behind := s.write("order", 1, "bad"), s.write("order", 1, "good")
	s.await("count(*) = 2 FROM tidegate_inbox.parked")
	s.write("order", 2, "worse")
	s.await("count(*) = 3 FROM tidegate_inbox.parked")

	s.grant(s.run(5, "consumers"))
	s.wantText(s.run(0, "consumers"), "WARN", "2 (1 waiting)", "no such customer", "Next: tidegate consumers show")
	s.wantText(s.run(0, "explain", bad), "parked", "no such customer")
	s.wantText(s.run(0, "explain", behind), "behind a parked event")
	s.wantText(s.run(0, "consumers", "show", name, "1"), bad, "1 later event", "{}")
	s.wantText(s.run(3, "consumers", "retry", name, "--all"), "2 events have failed again")
	for _, args := range [][]string{{"retry", name}, {"retry", "nobody", "1"}, {"discard", name, "3"}, {"discard", name, "3", "2", "--yes"}} {
		s.run(2, append([]string{"consumers"}, args...)...)
	}
	testkit.Exec(t, s.URL, "TRUNCATE poison")
	s.wantText(s.run(0, "consumers", "retry", name, "1"), "1 event is no longer parked")
	s.run(0, "consumers", "discard", name, "3", "--yes", "--inbox-url", s.URL)
	s.await("count(*) = 2 AND NOT EXISTS (SELECT FROM tidegate_inbox.parked) FROM applied")
	s.wantText(s.run(0, "consumers"), "OK")
}

func TestAPositionInAnotherStreamIsNotCounted(t *testing.T) {
	s := start(t, env.Options{})
	_, stop := s.inbox(inbox.Config{Name: "billing"})
	s.write("order", 1, "e")
	s.await("count(*) = 1 FROM applied")
	stop()
	id := s.write("order", 1, "e")
	for _, change := range []string{"stored = stored + 1", "stored = 0, stream = 'OUTBOX@2020-01-01T00:00:00Z'"} {
		testkit.Exec(t, s.URL, "UPDATE tidegate_inbox.reader SET "+change)
		if c := s.show(0, "consumers")["billing"]; c.Level != "unknown" || c.Behind != nil || s.show(0, "explain", id)["billing"].State != "unknown" {
			t.Errorf("%s: %+v", change, c)
		}
	}
}

func TestTheDeadlineIsExportedAndALossIsCritical(t *testing.T) {
	s := start(t, env.Options{Config: strings.Replace(env.Config, "2s}", "2s, max_age: 1h}", 1)})
	s.grant(s.run(5, "consumers"))
	idle, _ := s.inbox(inbox.Config{Name: "idle", Subjects: []string{"outbox.invoice.*"}})
	_, stop := s.inbox(inbox.Config{Name: "stopped"})
	stop()
	s.durable(jetstream.ConsumerConfig{Durable: "late"})
	s.write("order", 1, "e")
	stream := must(s.JS.Stream(t.Context(), env.Stream))
	stored := must(stream.GetMsg(t.Context(), 1)).Time
	env.Stop(t, s.bridge)
	s.bridge = s.Start(t) // its first round comes at once
	for _, name := range []string{"late", "stopped"} {
		testkit.Eventually(t, timeout, func() bool {
			return s.bridge.Metric(t, "tidegate_consumer_oldest_unread_timestamp_seconds", `consumer="`+name+`"`) == float64(stored.UnixMilli())/1000
		}, "the bridge exports the oldest event of %s", name)
		if c := s.show(0, "consumers")[name]; !c.ExpiresAt.Equal(stored.Add(time.Hour)) {
			t.Errorf("%+v", c)
		}
	}
	if _, scrape := s.bridge.Get(t, "/metrics"); strings.Contains(scrape, `timestamp_seconds{consumer="idle"`) {
		t.Error("a consumer that has read everything has a deadline")
	}
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(inboxprom.NewCollector(idle))
	testkit.Eventually(t, timeout, func() bool {
		values := map[string]float64{}
		for _, family := range must(registry.Gather()) {
			values[family.GetName()] = family.GetMetric()[0].GetGauge().GetValue()
		}
		return values["tidegate_inbox_max_age_seconds"] == 3600 && values["tidegate_inbox_read_until_timestamp_seconds"] > float64(stored.Unix()+1)
	}, "an idle inbox moves on")

	env.Stop(t, s.bridge)
	s.await("seen = 1 FROM tidegate_inbox.reader WHERE consumer = 'idle'")
	settings := stream.CachedInfo().Config
	settings.MaxAge, settings.Duplicates = time.Second, time.Second
	must(s.JS.UpdateStream(t.Context(), settings))
	testkit.Eventually(t, timeout, func() bool { return must(stream.Info(t.Context())).State.Msgs == 0 }, "the event expires")
	s.durable(jetstream.ConsumerConfig{Durable: "new"})
	s.durable(jetstream.ConsumerConfig{Durable: "last", DeliverPolicy: jetstream.DeliverLastPolicy})
	for name, c := range s.show(3, "consumers") {
		if want := map[bool]string{true: "critical", false: "ok"}[name == "late" || name == "stopped"]; c.Level != want {
			t.Errorf("%+v, want %s", c, want)
		}
	}
}

func TestAMissingPermissionIsNamedAndStopsNothing(t *testing.T) {
	s := start(t, env.Options{})
	env.Stop(t, s.bridge)
	s.Role.Expect("CONSUMER.LIST")
	user := leastprivilege.Permissions(t, s.Config, nil)
	user.Publish = slices.DeleteFunc(user.Publish, grants.Subject.IsOptional)
	s.Role.Expect("CONSUMER.DELETE")
	s.NATS.Permit(t, user.Block(""))
	s.durable(jetstream.ConsumerConfig{Durable: "shipping"})
	s.bridge = s.Start(t)
	testkit.Eventually(t, timeout, func() bool { return s.bridge.Metric(t, "tidegate_consumers_unseen") == 2 }, "the bridge counts what it cannot see")
	s.wantText(s.run(0, "explain", s.write("order", 1, "e")), "PUBLISHED")
	s.wantText(s.run(6, "consumers", "--inbox-url", s.URL), "UNKNOWN", "publish to $JS.API.CONSUMER.LIST.OUTBOX")
	if !s.bridge.IsReady() || strings.Count(s.bridge.Log(), `"msg":"streaming"`) != 1 {
		t.Errorf("the bridge was disturbed:\n%s", s.bridge.Log())
	}
}

func TestThousandsOfConsumersAreListedAndFewHaveSeries(t *testing.T) {
	s := start(t, env.Options{})
	const many = 2000
	testkit.Exec(t, s.URL, "SELECT tidegate.emit('order', n::text, 'e', '{}') FROM generate_series(1, $1::int) n", many)
	s.AwaitAll(t, timeout)
	env.Stop(t, s.bridge)
	settings := must(s.JS.Stream(t.Context(), env.Stream)).CachedInfo().Config
	settings.MaxConsumers = 2 * many
	must(s.JS.UpdateStream(t.Context(), settings))
	for i := range many {
		s.durable(jetstream.ConsumerConfig{Durable: fmt.Sprint("c", i), FilterSubject: fmt.Sprint("outbox.order.", i+1), MemoryStorage: true})
	}
	s.bridge = s.Start(t)
	listed := s.show(0, "consumers")
	maps.DeleteFunc(listed, func(_ string, c shown) bool { return *c.Behind != 1 || c.Oldest.IsZero() })
	testkit.Eventually(t, timeout, func() bool { return s.bridge.Metric(t, "tidegate_consumers") == many }, "the bridge counts all consumers")
	_, scrape := s.bridge.Get(t, "/metrics")
	if series := strings.Count(scrape, "\ntidegate_consumer_behind_events{"); len(listed) != many || series != 100 {
		t.Errorf("%d consumers are listed rightly, and %d have series", len(listed), series)
	}
}

func TestAConsumerOnAServerThatIsDownIsUnknown(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	cluster := testkit.StartNATSCluster(t)
	js := cluster.JetStream(t)
	must(js.CreateStream(t.Context(), jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}, Replicas: 3}))
	for i := range 30 {
		must(js.CreateConsumer(t.Context(), env.Stream, jetstream.ConsumerConfig{Durable: fmt.Sprint("c", i), Replicas: 1}))
	}
	cluster.Servers[(cluster.Leader(t, js, env.Stream)+1)%3].Stop(t)
	config := testkit.ConfigText(t, env.Config, map[string]string{"PG": testkit.SharedPostgres(t).PlainDatabase(t), "NATS": cluster.URL()})
	testkit.Eventually(t, timeout, func() bool {
		_, out := testkit.Binary(t).Run(t, timeout, testkit.Call{Args: []string{"consumers"}, Config: config})
		return strings.Count(out, " jetstream ") == 30 && strings.Contains(out, "does not answer")
	}, "all consumers are listed, some as unknown")
}

func TestABacklogOfSeveralSubjectsIsCountedExactly(t *testing.T) {
	s := start(t, env.Options{})
	_, stop := s.inbox(inbox.Config{Name: "billing", Subjects: []string{"outbox.t0.*", "outbox.t1.*", "outbox.*.3"}})
	s.write("t0", 1, "e")
	s.write("t1", 1, "e")
	s.await("count(*) = 2 FROM applied")
	stop()
	testkit.Exec(t, s.URL, "UPDATE tidegate_inbox.reader SET seq = 0, seen = 0, stored = 0") // as after a kill
	for n := range 600 {
		must(s.JS.Publish(t.Context(), fmt.Sprintf("outbox.t%d.%d", n%3, n), nil, jetstream.WithMsgID(fmt.Sprint(n))))
	}
	if c := s.show(0, "consumers")["billing"]; *c.Behind != 400 || c.AtMost {
		t.Errorf("400 unread events are shown as %d: %+v", *c.Behind, c)
	}
}
