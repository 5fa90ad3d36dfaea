package deploy_test

import (
	"maps"
	"math"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// TestEveryPanelShowsWhatHasHappened runs each query of the dashboard in a Prometheus that scrapes real processes.
func TestEveryPanelShowsWhatHasHappened(t *testing.T) {
	testkit.Long(t)
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			w := newWatched(t, mode)
			first, second := unusedAddress(t), unusedAddress(t)
			w.leaveHistory()
			w.deploy(first, second)
			w.publishSlowly()
			w.parkRows()
			w.fillStream()
			w.loseNATS()
			w.takeOver(first)
			w.joinBridge(first)
			w.takeOver(second)
			w.loseBridge(first)
		})
	}
}

const (
	expiredRows  = 30
	unreadEvents = 20
	features     = 12
)

// leaveHistory publishes rows before Prometheus runs. Some have expired, and a consumer has not read the others.
func (w *watched) leaveHistory() {
	t := w.t
	bridge := w.Start(t)
	const insert = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at)
		SELECT $1, n::text, 'Made', now() - $2::text::interval FROM generate_series(1, $3) n`
	testkit.Exec(t, w.URL, insert, "old", "10 days", expiredRows)
	testkit.Exec(t, w.URL, insert, "invoice", "0", unreadEvents)
	w.AwaitAll(t, time.Minute)
	w.AwaitConfirmed(t, time.Minute)
	env.Stop(t, bridge)
	consumer, err := w.stream().CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "billing", FilterSubject: "outbox.invoice.>", MaxAckPending: 1})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 { // the first message is delivered twice
		message, err := consumer.Next()
		if err == nil {
			err = message.Nak()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if w.Mode.Polls() {
		testkit.Exec(t, w.URL, "UPDATE outbox SET published_at = created_at WHERE aggregate_type = 'old'")
	}
}

// deploy starts all processes, and sets an expectation for every query.
func (w *watched) deploy(first, second string) {
	t := w.t
	monitor, maintain := unusedAddress(t), unusedAddress(t)
	w.prometheus = startPrometheus(t, []string{first, second, monitor, maintain})
	w.AwaitActive(t, w.startBridge(first))
	w.joinBridge(second)
	// Beside pollers, the monitor is there for the other slot.
	withSlot := strings.Replace(w.Config, ", kind: poll}\npoll: {published: mark}", "}\nslot: {name: other}", 1)
	w.running[monitor] = w.Program.Start(t, testkit.Call{
		Args: []string{"monitor", "--monitor-listen=" + monitor}, Config: withSlot, Env: map[string]string{"TIDEGATE_HTTP_LISTEN": first},
	})
	w.running[maintain] = w.Program.Start(t, testkit.Call{
		Args: []string{"maintain", "--every", "2s"}, Config: w.Config + "retention: {keep: 48h}\n",
		Env: map[string]string{"TIDEGATE_HTTP_LISTEN": maintain, "TIDEGATE_POSTGRES_URL": w.Owner},
	})
	testkit.Eventually(t, time.Minute, func() bool { return len(w.prometheus.query(t, "up == 1")) == len(w.running) }, "all processes are scraped")
	w.want = w.ofAnySource()
	maps.Copy(w.want, w.only(env.Slot, w.ofSlot()))
	maps.Copy(w.want, w.only(env.Mark, ofPolling()))
	w.expect("nothing is written", nil)
}

// only returns the expectations if the source has that mode. Otherwise it expects the same queries to be empty.
func (w *watched) only(mode env.Mode, want map[string]expectation) map[string]expectation {
	for name := range want {
		if w.Mode != mode {
			want[name] = nothing
		}
	}
	return want
}

// either returns the expectation for the source's kind.
func (w *watched) either(slot, polling expectation) expectation {
	if w.Mode.Polls() {
		return polling
	}
	return slot
}

func (w *watched) valueOf(gauge string) expectation {
	return about(func() float64 { return w.exported(gauge) })
}

func (w *watched) rateOf(counter string) expectation {
	return perSecond(func() float64 { return w.exported(counter) })
}

func (w *watched) sql(query string) expectation {
	return about(func() float64 { return w.number(query) })
}

// walOf expects an amount of WAL, divided by unit. It allows for the few kilobytes that an idle database writes between two looks.
func (w *watched) walOf(query string, unit float64) expectation {
	return func() bounds {
		const idle = 20_000
		b := w.sql(query)()
		return bounds{low: (b.low - idle) / unit, high: (b.high + idle) / unit}
	}
}

func (w *watched) ofAnySource() map[string]expectation {
	const partitions = " FROM (SELECT * FROM pg_partition_tree('outbox') UNION ALL SELECT * FROM pg_partition_tree('feature_outbox')) AS p"
	return map[string]expectation{
		"Active instances":                      w.either(exactly(1), exactly(2)),
		"Problems":                              exactly(0),
		"Gaps and other restrictions":           exactly(0),
		"Suspended or stalled tables":           exactly(0),
		"Rows that nothing publishes":           exactly(0),
		"Parked rows":                           exactly(0),
		"Problems and restrictions over time":   nothing,
		"Problems and restrictions over time/B": nothing,

		"Age of the backlog":           exactly(0),
		"Ages/B":                       exactly(0),
		"Ages/C":                       exactly(0),
		"Rows in flight and waiting":   exactly(0),
		"Rows in flight and waiting/B": exactly(0),
		"Memory of rows in flight":     exactly(0),

		"Rows stored":              nothing,
		"From commit to PubAck":    nothing,
		"From commit to PubAck/B":  nothing,
		"From sending to PubAck":   nothing,
		"From sending to PubAck/B": nothing,
		"Geometry look-ups":        nothing,
		"Looked-up rows":           nothing,

		"Retries":                          orNothing(exactly(0)),
		"Lost connections":                 orNothing(exactly(0)),
		"Skipped because already stored":   w.rateOf("tidegate_skipped_stored_total"),
		"Skipped because already stored/B": w.rateOf("tidegate_publish_duplicates_total"),

		"Deleted rows":           perSecond(func() float64 { return expiredRows }),
		"Size of the outboxes":   w.sql("SELECT sum(pg_table_size(relid))" + partitions),
		"Size of the outboxes/B": w.sql("SELECT sum(pg_indexes_size(relid))" + partitions),
		"Dead rows":              w.sql("SELECT sum(pg_stat_get_dead_tuples(relid))" + partitions),
		"Partitions ahead":       exactly(2 * 14),
		"Since the last success": between(0, 4),

		"Consumers in trouble":       exactly(2), // it needs attention
		"Events behind":              exactly(unreadEvents),
		"Failing events":             exactly(1),
		"Until unread events expire": w.sql("SELECT extract(epoch FROM min(created_at) + '1h' - now()) FROM outbox WHERE aggregate_type = 'invoice'"),
		"Consumers by level":         exactly(1),
		"Consumers by level/B":       exactly(0),

		"Memory": w.valueOf("process_resident_memory_bytes"),
		"CPU":    w.rateOf("process_cpu_seconds_total"),
	}
}

func (w *watched) ofSlot() map[string]expectation {
	const retained = "(SELECT pg_current_wal_lsn() - restart_lsn FROM pg_replication_slots WHERE slot_name = 'tidegate')"
	return map[string]expectation{
		"Slot":                         exactly(1),
		"WAL status of the slot":       exactly(0),
		"Causes":                       nothing,
		"WAL limit used":               w.walOf(retained, walLimit),
		"WAL that the slot retains":    w.walOf(retained, 1),
		"WAL that the slot retains/B":  between(0, 20_000),
		"WAL until the slot is lost":   about(func() float64 { return walLimit }),
		"Time until the limit":         orNothing(between(60, math.Inf(1))),
		"Received and confirmed":       between(0, 10_000),
		"Received and confirmed/B":     between(0, 10_000),
		"Ages":                         between(1e-9, 30),
		"Ages/D":                       between(0, 1),
		"Status updates to PostgreSQL": w.rateOf("tidegate_status_updates_total"),

		"Since rows were last verified":  orNothing(between(0, rateWindow)),
		"Rows that were not compared":    orNothing(between(1, expiredRows)),
		"Outboxes that are not verified": nothing,
	}
}

func ofPolling() map[string]expectation {
	return map[string]expectation{
		"Instances that poll":     exactly(2),
		"Unpublished rows":        exactly(0),
		"Oldest unpublished row":  exactly(0),
		"Rows stored by instance": nothing,
	}
}

// publishSlowly writes rows while a round trip to NATS takes 0.3 s. Then it writes features and much WAL.
func (w *watched) publishSlowly() {
	t := w.t
	const lsn = "pg_current_wal_lsn() - '0/0'"
	begin := w.number(lsn)
	stored := perSecond(func() float64 { return w.written })
	wal := perSecond(func() float64 { return w.number(lsn) - begin })

	w.toNATS.Slow(150*time.Millisecond, 0)
	committed := time.Now()
	w.write(100)
	testkit.Eventually(t, time.Minute, func() bool { return w.exported("outbox_rows_relayed_total") == w.written }, "the rows are stored")
	took := time.Since(committed).Seconds()
	w.toNATS.Slow(0, 0)
	latency := between(0.25, took*2.5) // a quantile is only as exact as its bucket
	testkit.Exec(t, w.URL, "SELECT pg_logical_emit_message(true, 'other', repeat('x', 8000000))")
	w.expect("NATS is far away", map[string]expectation{
		"Rows stored":              stored,
		"Rows stored by instance":  w.either(nothing, stored),
		"From sending to PubAck":   latency,
		"From sending to PubAck/B": latency,
		"From commit to PubAck":    latency,
		"From commit to PubAck/B":  latency,
		"Received and confirmed":   w.either(wal, nothing),
		"Received and confirmed/B": w.either(wal, nothing),
	})

	committed = time.Now()
	testkit.Exec(t, w.URL, `WITH f AS (INSERT INTO features (geom, version) SELECT ST_Point(13.4, 52.5, 4326), 1 FROM generate_series(1, $1) RETURNING id)
		INSERT INTO feature_outbox (feature_id, feature_version, event_type) SELECT id, 1, 'created' FROM f`, features)
	w.written += features
	sinceStart := between(0, rateWindow) // from now on, the quantiles mix all situations
	w.expect("features are written", map[string]expectation{
		"Looked-up rows":           perSecond(func() float64 { return features }),
		"Geometry look-ups":        func() bounds { return bounds{low: 1e-5, high: time.Since(committed).Seconds()} },
		"From sending to PubAck":   sinceStart,
		"From sending to PubAck/B": sinceStart,
		"From commit to PubAck":    sinceStart,
		"From commit to PubAck/B":  sinceStart,

		"Since rows were last verified": w.either(between(0, rateWindow), nothing),
	})
}

// parkRows writes a row that is too large for NATS, and two that wait behind it. Then it discards the first.
func (w *watched) parkRows() {
	before := maps.Clone(w.want)
	parking := env.NewParking(w.t, w.URL, w.NATS)
	parking.Insert("large", 1, 2_000_000)
	parked := secondsSince(time.Now())
	parking.Insert("large", 2, 1)
	parking.Insert("large", 3, 1)
	want := map[string]expectation{
		"Parked rows":                           w.either(exactly(3), exactly(1)),
		"Ages/B":                                parked,
		"Gaps and other restrictions":           exactly(1),
		"Problems and restrictions over time/B": w.want["Active instances"],
	}
	if w.Mode.Polls() { // all three stay unpublished in the table
		maps.Copy(want, w.unpublished(3, parked))
	}
	w.expect("rows are parked", want)
	parking.RequestAndWait("discard", "1")
	w.written += 2
	w.expect("the parked row is discarded", before)
}

// unpublished returns the expectations of all queries that show the backlog.
func (w *watched) unpublished(rows float64, age expectation) map[string]expectation {
	return map[string]expectation{
		"Rows in flight and waiting/B": exactly(rows),
		"Age of the backlog":           age,
		"Ages/C":                       age,
		"Unpublished rows":             w.either(nothing, exactly(rows)),
		"Oldest unpublished row":       w.either(nothing, age),
	}
}

// backlog writes rows that cannot be published, and returns what the panels must show of them.
func (w *watched) backlog(rows int) map[string]expectation {
	stored := w.written
	w.write(rows)
	want := w.unpublished(float64(rows), secondsSince(time.Now()))
	maps.Copy(want, map[string]expectation{
		"Rows stored":             perSecond(func() float64 { return stored }),
		"Rows stored by instance": w.either(nothing, perSecond(func() float64 { return stored })),
		"WAL that the slot retains/B": w.either(
			w.walOf("SELECT pg_current_wal_lsn() - confirmed_flush_lsn FROM pg_replication_slots WHERE slot_name = 'tidegate'", 1), nothing),
		"Causes": w.either(orNothing(between(1, 2)), nothing),

		// tidegate maintain waits for the bridge, and shows the sizes of its last run meanwhile.
		"Since the last success": between(0, rateWindow),
		"Size of the outboxes":   orNothing(w.valueOf("tidegate_maintain_table_bytes")),
		"Size of the outboxes/B": orNothing(w.valueOf("tidegate_maintain_index_bytes")),
		"Dead rows":              orNothing(w.valueOf("tidegate_maintain_dead_rows")),
	})
	return want
}

func (w *watched) fillStream() {
	const rows = 150
	w.want["Retries"] = w.rateOf("tidegate_publish_retries_total")
	before := maps.Clone(w.want)
	w.limitStream(int64(w.stream().CachedInfo().State.Msgs))
	want := w.backlog(rows)
	want["Problems"] = exactly(1)
	want["Problems and restrictions over time"] = w.either(exactly(1), between(1, 2))
	if !w.Mode.Polls() { // the standby reports that the active instance does not publish
		want["Gaps and other restrictions"] = between(0, 1)
		want["Problems and restrictions over time/B"] = orNothing(exactly(1))
	}
	want["Rows in flight and waiting"] = w.either(exactly(rows), between(0, rows)) // a poller abandons a batch that is refused
	want["Memory of rows in flight"] = w.either(between(rows*1000, rows*8000), between(0, rows*8000))
	w.expect("the stream is full", want)
	w.limitStream(-1)
	w.expect("the stream has room again", before)
}

// loseNATS cuts the connections of both bridges once, and refuses new ones for a while.
func (w *watched) loseNATS() {
	w.toNATS.Refuse()
	w.write(200)
	testkit.Eventually(w.t, time.Minute, func() bool {
		ages := w.shown(queriesOf(w.t)["Age of the backlog"])
		return len(ages) == 1 && ages[0] > 3
	}, "the backlog is seen to age while NATS is down")
	w.toNATS.Heal()
	w.expect("NATS was down", map[string]expectation{"Lost connections": exactly(2)})
	if losers := w.prometheus.query(w.t, "sum by (instance) (tidegate_reconnects_total) == 1"); len(losers) != 2 {
		w.t.Errorf("%d instances have counted one lost connection, want both", len(losers))
	}
}

// takeOver kills a bridge. The other one stores as many rows as all before, so that its first counts matter.
func (w *watched) takeOver(killed string) {
	w.kill(killed)
	w.write(int(w.written))
	testkit.Exec(w.t, w.URL, "SELECT pg_logical_emit_message(true, 'other', repeat('x', 8000000))")
	w.expect("the other bridge has taken over", map[string]expectation{
		"Active instances":    exactly(1),
		"Instances that poll": w.either(nothing, exactly(1)),
	})
}

// loseBridge kills the last bridge. Only the monitor still sees the slot, and no tile says that all is well.
func (w *watched) loseBridge(last string) {
	w.kill(last)
	want := map[string]expectation{
		"Active instances":       exactly(0),
		"Slot":                   w.either(exactly(0), nothing),
		"Causes":                 w.either(exactly(1), nothing),
		"Since the last success": between(0, rateWindow),
	}
	if w.Mode.Polls() { // the monitor counts no rows without their slot
		for name := range w.unpublished(0, nil) {
			want[name] = nothing
		}
	}
	for _, name := range []string{
		"Problems", "Gaps and other restrictions", "Suspended or stalled tables", "Rows that nothing publishes", "Parked rows", "Instances that poll",
		"Rows in flight and waiting", "Memory of rows in flight", "Ages", "Ages/B", "Ages/D", "Since rows were last verified", "Rows that were not compared",
		"Consumers in trouble", "Events behind", "Failing events", "Until unread events expire", "Consumers by level", "Consumers by level/B",
	} {
		want[name] = nothing
	}
	w.expect("all bridges are gone", want)
}
