package deploy_test

import (
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/migrations"
)

const watchedConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
streams: [{name: OUTBOX, max_age: 1h}]
outboxes:
  - {table: public.outbox, stream: OUTBOX}
  - {table: public.feature_outbox, stream: OUTBOX, kind: feature, feature: {table: public.features}}
monitor: {interval: 1s}
`

const (
	walLimit = 1 << 30
	// rateWindow is the time in seconds over which the panels average. The test is shorter, so a rate is a total divided by rateWindow.
	rateWindow = 300
)

// watched is a deployment that Prometheus scrapes: two bridges, the monitor and tidegate maintain.
type watched struct {
	*env.System
	t          *testing.T
	toNATS     *testkit.Proxy
	prometheus prometheusServer
	// running holds the processes by their addresses.
	running map[string]*testkit.Process
	// ended holds the sums of lastingCounters over the processes that were killed.
	ended map[string]float64
	// written is the number of rows that write has committed.
	written float64
	// want holds what each query must show now, by its name in queriesOf.
	want map[string]expectation
}

// lastingCounters count what a test cannot know by itself, such as how often a message was sent again.
var lastingCounters = []string{
	"tidegate_publish_retries_total", "tidegate_skipped_stored_total", "tidegate_publish_duplicates_total",
	"tidegate_status_updates_total", "process_cpu_seconds_total",
}

// newWatched starts the servers. They have a slot of another program, which the monitor exports too.
func newWatched(t *testing.T, mode env.Mode) *watched {
	t.Helper()
	w := &watched{t: t, running: map[string]*testkit.Process{}, ended: map[string]float64{}}
	w.System = env.New(t, env.Options{
		Mode: mode, Config: watchedConfig,
		Postgres:   []testkit.PGOption{testkit.Conf("max_slot_wal_keep_size", "1GB"), testkit.Conf("autovacuum", "off")},
		Migrations: migrations.Options{CreatePostGIS: true, Partition: migrations.Daily},
		Through: func(pg, nats string) (string, string) {
			w.toNATS, nats = testkit.ProxyURL(t, nats)
			return pg, nats
		},
	})
	w.Env = map[string]string{"TIDEGATE_SLOT_HEARTBEAT_INTERVAL": "1s"}
	testkit.Exec(t, w.URL, "SELECT pg_create_physical_replication_slot('other')")
	return w
}

// startBridge starts a bridge that serves its metrics at an address.
func (w *watched) startBridge(address string) *testkit.Process {
	w.Env["TIDEGATE_HTTP_LISTEN"] = address
	w.running[address] = w.Launch(w.t)
	return w.running[address]
}

// joinBridge starts a bridge beside an active one, and waits until it stands by or polls.
func (w *watched) joinBridge(address string) {
	bridge := w.startBridge(address)
	if w.Mode.Polls() {
		w.AwaitActive(w.t, bridge)
	} else {
		bridge.WaitStandby(w.t, time.Minute)
	}
}

func (w *watched) kill(address string) {
	for _, name := range lastingCounters {
		w.ended[name] += w.running[address].Metric(w.t, name)
	}
	w.running[address].Kill(w.t)
	delete(w.running, address)
}

// exported returns the sum of a metric over all processes, without Prometheus.
func (w *watched) exported(name string) float64 {
	sum := w.ended[name]
	for _, p := range w.running {
		sum += p.Metric(w.t, name)
	}
	return sum
}

// write commits n rows of a thousand bytes, each of its own aggregate.
func (w *watched) write(n int) {
	testkit.Exec(w.t, w.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'order', gen_random_uuid()::text, 'Placed', jsonb_build_object('pad', repeat('x', 1000)) FROM generate_series(1, $1)`, n)
	w.written += float64(n)
}

// number returns the result of a query to PostgreSQL.
func (w *watched) number(sql string) float64 {
	return testkit.Value[float64](w.t, w.URL, "SELECT ("+sql+")::float8")
}

func (w *watched) stream() jetstream.Stream {
	stream, err := w.JS.Stream(w.t.Context(), env.Stream)
	if err != nil {
		w.t.Fatal(err)
	}
	return stream
}

// limitStream lets the stream reject new messages once it holds that many. -1 removes the limit.
func (w *watched) limitStream(messages int64) {
	c := w.stream().CachedInfo().Config
	c.MaxMsgs, c.Discard = messages, jetstream.DiscardNew
	if _, err := w.JS.UpdateStream(w.t.Context(), c); err != nil {
		w.t.Fatal(err)
	}
}

// bounds hold the sum of a query's series, without those that are NaN.
type bounds struct {
	low, high  float64
	mayBeEmpty bool
}

func (b bounds) hold(values []float64) bool {
	if len(values) == 0 {
		return b.mayBeEmpty
	}
	sum := 0.0
	for _, value := range values {
		sum += value
	}
	return b.low <= sum && sum <= b.high
}

// expectation returns the present bounds of a query.
type expectation func() bounds

func between(low, high float64) expectation {
	return func() bounds { return bounds{low: low, high: high} }
}

func exactly(value float64) expectation { return between(value, value) }

// nothing expects a query to show no number.
func nothing() bounds { return bounds{low: math.NaN(), high: math.NaN(), mayBeEmpty: true} }

func orNothing(want expectation) expectation {
	return func() bounds {
		b := want()
		b.mayBeEmpty = true
		return b
	}
}

// about allows for a quarter more or less than the present value.
func about(value func() float64) expectation {
	return func() bounds {
		v := value()
		return bounds{low: v * 0.75, high: v * 1.25}
	}
}

// perSecond expects the rate of a total.
func perSecond(total func() float64) expectation {
	return about(func() float64 { return total() / rateWindow })
}

func secondsSince(at time.Time) expectation {
	return about(func() float64 { return time.Since(at).Seconds() })
}

// expect changes expectations, and waits until all queries of the dashboard meet theirs at once.
func (w *watched) expect(situation string, changes map[string]expectation) {
	w.t.Helper()
	maps.Copy(w.want, changes)
	queries := queriesOf(w.t)
	for name := range queries {
		if w.want[name] == nil {
			w.t.Fatalf("the query %q has no expectation", name)
		}
	}
	for name := range w.want {
		if queries[name] == "" {
			w.t.Fatalf("there is no query %q", name)
		}
	}
	var wrong []string
	isRight := func(name string) bool { return w.want[name]().hold(w.shown(queries[name])) }
	testkit.Drained(time.Minute, func() int {
		if len(wrong) == 0 || isRight(wrong[0]) { // one query is cheaper than all
			wrong = slices.DeleteFunc(slices.Sorted(maps.Keys(queries)), isRight)
		}
		return min(len(wrong), 1)
	})
	for _, name := range wrong {
		w.t.Errorf("%s: %s shows %v, want %+v", situation, name, w.shown(queries[name]), w.want[name]())
	}
	if len(wrong) > 0 {
		w.t.FailNow()
	}
}

// shown returns the numbers that a query of the dashboard shows now.
func (w *watched) shown(query string) []float64 {
	// The step of subqueries shrinks with the interval of the scrapes.
	chosen := strings.NewReplacer("$job", "tidegate", "$slot", "tidegate", ":15s]", ":250ms]")
	return slices.DeleteFunc(w.prometheus.query(w.t, everything.Replace(chosen.Replace(query))), math.IsNaN)
}
