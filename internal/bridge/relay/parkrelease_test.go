package relay_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/bridge/snapshot"
	"github.com/tidegate-cdc/tidegate/internal/parking"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// waitConfirmed waits until the current LSN is confirmed to PostgreSQL.
func (e *parkingEnv) waitConfirmed(t *testing.T) {
	t.Helper()
	end := testkit.Value[string](t, e.url, "SELECT pg_current_wal_lsn()::text")
	testkit.Exec(t, e.url, "SELECT pg_logical_emit_message(true, 'other', 'transaction')")
	testkit.Eventually(t, 20*time.Second, func() bool { return slots(t, e.url, "confirmed_flush_lsn >= '"+end+"'") == 1 }, "%s is confirmed", end)
}

// restart stops a bridge, changes the maximum message size of the stream, and starts another bridge.
func (e *parkingEnv) restart(t *testing.T, b *bridge, size int32) *bridge {
	t.Helper()
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
	e.setMaxMsgSize(t, size)
	return e.startStreaming(t)
}

// The bridge reads a stream's limits again only when a row exceeds the known ones. Here the limit is lowered while the bridge runs, so
// NATS refuses a row that the bridge has sent.
func TestNewOrRetriedRowRefusedByNATSIsParked(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t, "{}")
	e.setMaxMsgSize(t, 10_000)
	b := e.startStreaming(t)
	e.insert(t, "a", 1, 10)
	e.wantEvents(t, "a", " 1")
	e.setMaxMsgSize(t, 1000)
	testkit.Exec(t, e.url, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'order', 'a', i, jsonb_build_object('pad', repeat('x', CASE WHEN i = 2 THEN 2000 ELSE 10 END)) FROM generate_series(2, 4) i`)
	e.wantStates(t, "parked 2, waiting 3, waiting 4")
	e.waitConfirmed(t)
	if refused := e.requestAndWait(t, parking.Retry, "2"); !strings.Contains(refused["2"], "message size exceeds maximum") {
		t.Errorf("refused: %v", refused)
	}
	e.wantStates(t, "parked 2, waiting 3, waiting 4")
	e.setMaxMsgSize(t, 10_000)
	e.requestAndWait(t, parking.Retry, "2")
	e.insert(t, "a", 5, 10)
	e.wantEvents(t, "a", " 1 2* 3* 4* 5")
	e.waitConfirmed(t)
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
}

func TestAggregateIsReleasedWhileItsEventsKeepComing(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t, "{}")
	b := e.startStreaming(t)
	e.insert(t, "a", 0, 2000)
	e.wantStates(t, "parked 0")
	b = e.restart(t, b, 10_000)
	stop := e.keepInserting(t, "a", "true")
	testkit.Eventually(t, 20*time.Second, func() bool { return e.states(t) != "parked 0" }, "events wait behind the parked row")
	e.requestAndWait(t, parking.Retry, "0")
	testkit.Eventually(t, 30*time.Second, func() bool {
		newest := e.newest(t, "a")
		return newest != nil && newest.Header.Get(event.HeaderLate) == ""
	}, "its events are published directly again")
	stop()
	e.allStored(t)
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
}

// allStored waits until every row of the outbox is in the stream once, and nothing is parked. The order of rows marked as parked is
// not checked.
func (e *parkingEnv) allStored(t *testing.T) {
	t.Helper()
	testkit.AllStored(t, time.Minute, e.url, e.nats, "OUTBOX", audit.Outbox("app"))
	e.wantStates(t, "")
}

// keepInserting commits about 50 rows of an aggregate a second while an SQL condition holds, until stop is called.
func (e *parkingEnv) keepInserting(t *testing.T, aggregate, condition string) (stop func()) {
	t.Helper()
	conn := testkit.Connect(t, e.url)
	done := make(chan error, 1)
	go func() {
		_, err := conn.Exec(t.Context(), fmt.Sprintf(`DO $$ BEGIN WHILE to_regclass('enough') IS NULL LOOP
			INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', '%s', 'more' WHERE %s;
			COMMIT; PERFORM pg_sleep(0.02); END LOOP; END $$`, aggregate, condition))
		done <- err
	}()
	return func() {
		t.Helper()
		testkit.Exec(t, e.url, "CREATE TABLE enough ()")
		if err := <-done; err != nil {
			t.Fatal(err)
		}
	}
}

// newest returns the last message of an aggregate, or nil.
func (e *parkingEnv) newest(t *testing.T, aggregate string) *jetstream.RawStreamMsg {
	t.Helper()
	s, err := e.js.Stream(t.Context(), "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	m, err := s.GetLastMsgForSubject(t.Context(), "outbox.order."+aggregate)
	if err != nil && !errors.Is(err, jetstream.ErrMsgNotFound) {
		t.Fatal(err)
	}
	return m
}

// A row of the aggregate may be on its way to the bucket while the parked row before it is discarded. It must not stay in the bucket.
func TestDiscardReleasesWaitingRowsWhileEventsKeepComing(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t, "{}")
	b := e.startStreaming(t)
	// Each round adds at most 50 rows. Otherwise a bridge that is short of CPU falls further behind with every round.
	stop := e.keepInserting(t, "a", "(SELECT count(*) < 50 FROM outbox WHERE seq > (SELECT coalesce(max(seq), 0) FROM outbox WHERE event_type <> 'more'))")
	for n := range 10 {
		e.insert(t, "a", n, 2000)
		testkit.Eventually(t, time.Minute, func() bool { return strings.Contains(e.states(t), fmt.Sprint("parked ", n)) }, "%d is parked", n)
		e.requestAndWait(t, parking.Discard, fmt.Sprint(n))
	}
	stop()
	testkit.Exec(t, e.url, "DELETE FROM outbox WHERE event_type <> 'more'")
	testkit.AllStored(t, time.Minute, e.url, e.nats, "OUTBOX", audit.Outbox("app"))
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
}

// Reading all waiting rows from the bucket takes longer than one attempt may.
func TestReleaseMakesProgressOverASlowLink(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newParkingEnv(t, "{}")
	var proxy *testkit.Proxy
	proxy, e.cfg.NATS.URL = testkit.ProxyURL(t, e.cfg.NATS.URL)
	e.startStreaming(t)
	e.insert(t, "a", 0, 2000)
	testkit.Exec(t, e.url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', 'a', 'more' FROM generate_series(1, 300)")
	testkit.Eventually(t, time.Minute, func() bool { return len(e.parked(t)) == 301 }, "all rows are in the bucket")
	proxy.Slow(150*time.Millisecond, 0)
	e.requestAndWait(t, parking.Discard, "0")
	testkit.Eventually(t, 45*time.Second, func() bool { return e.newest(t, "a") != nil }, "a waiting row is published")
	proxy.Slow(0, 0)
	testkit.Exec(t, e.url, "DELETE FROM outbox WHERE event_type <> 'more'")
	testkit.AllStored(t, time.Minute, e.url, e.nats, "OUTBOX", audit.Outbox("app"))
}

func TestEveryRetryAndDiscardIsAnswered(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t, "{}")
	b := e.startStreaming(t)
	for n := range 3 {
		e.insert(t, "a", n, 2000)
	}
	for n := 10; n < 20; n++ {
		e.insert(t, fmt.Sprint("b", n), n, 2000)
	}
	testkit.Eventually(t, 20*time.Second, func() bool { return len(e.parked(t)) == 13 }, "all are parked")
	t.Run("ten requests at once", func(t *testing.T) {
		var all sync.WaitGroup
		for n := 10; n < 20; n++ {
			all.Go(func() { e.requestAndWait(t, parking.Discard, fmt.Sprint(n)) })
		}
		all.Wait()
	})
	t.Run("retry of a row whose predecessor fails again", func(t *testing.T) {
		if refused := e.requestAndWait(t, parking.Retry, "0", "1"); !strings.Contains(refused["0"], "the limit is 1000") || refused["1"] == "" {
			t.Errorf("refused: %v", refused)
		}
	})
	b = e.restart(t, b, 10_000)
	t.Run("retry of rows with another between them", func(t *testing.T) {
		if refused := e.requestAndWait(t, parking.Retry, "0", "2"); len(refused) != 1 || !strings.Contains(refused["2"], "it waits behind parked row") {
			t.Errorf("refused: %v", refused)
		}
	})
	e.wantEvents(t, "a", " 0*")
	e.requestAndWait(t, parking.Retry, "1", "2")
	e.wantEvents(t, "a", " 0* 1* 2*")
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
}

// A replay publishes rows from the tables that the streams lack. These rows are later than the parked ones.
func TestReplayedRowsDoNotOvertakeAParkedOne(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t, "{}")
	b := e.startStreaming(t)
	e.insert(t, "a", 1, 10)
	e.insert(t, "a", 2, 2000)
	e.insert(t, "a", 3, 10)
	e.wantStates(t, "parked 2, waiting 3")
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
	testkit.DropSlots(t, e.url)
	e.insert(t, "a", 4, 10)
	e.insert(t, "b", 1, 10)
	e.setMaxMsgSize(t, 10_000)
	r, err := relay.New(e.cfg, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	r.SetReplay(&snapshot.ReplayOptions{Follow: true})
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- r.Run(ctx) }()
	e.wantEvents(t, "b", " 1")
	e.insert(t, "a", 5, 10)
	e.wantStates(t, "parked 2, waiting 3, waiting 4, waiting 5")
	e.requestAndWait(t, parking.Retry, "2")
	e.wantEvents(t, "a", " 1 2* 3* 4* 5*")
	stop()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// The stream keeps only the newest message of a subject, so it does not show that an older row was published.
func TestBridgeKilledDuringAReleaseKeepsTheNewestEvent(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t, "{}")
	limit := func(size int32) {
		t.Helper()
		if _, err := e.js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{
			Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgSize: size, Duplicates: 100 * time.Millisecond, MaxMsgsPerSubject: 1,
		}); err != nil {
			t.Fatal(err)
		}
	}
	limit(1000)
	b := e.startStreaming(t)
	e.insert(t, "a", 1, 2000)
	e.insert(t, "a", 2, 10)
	e.wantStates(t, "parked 1, waiting 2")
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
	limit(10_000)
	cfg, proxy := e.throughKillProxy(t, func(subject string) bool { return strings.HasPrefix(subject, "$KV.tidegate_parked.row.") })
	b = start(t, cfg)
	e.request(t, parking.Retry, func(r *parking.Row) bool { return r.State == parking.Parked })
	testkit.Eventually(t, 20*time.Second, func() bool {
		m := e.newest(t, "a")
		return proxy.killed() && m != nil && m.Header.Get(event.HeaderEventType) == "2"
	}, "both are published, and the bridge is cut off")
	stored := e.newest(t, "a")
	_ = b.end(t)
	b = e.startStreaming(t)
	e.wantStates(t, "")
	if now := e.newest(t, "a"); now.Sequence != stored.Sequence {
		t.Errorf("event %s has replaced event %s", now.Header.Get(event.HeaderEventType), stored.Header.Get(event.HeaderEventType))
	}
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
}

// A failed row ends the release that it is part of, but not the next one, which begins at once.
func TestFailedRetryDoesNotStarveTheNextRelease(t *testing.T) {
	t.Parallel()
	e := newFullParkingEnv(t, baseConfig+"publish: {max_row: 1MiB}\n", func(*parkingEnv) {})
	testkit.Eventually(t, 20*time.Second, func() bool { return slots(t, e.url, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "it is streaming")
	e.insert(t, "a", 1, 2000)
	e.insert(t, "a", 2, 2<<20)
	e.wantStates(t, "parked 1, parked 2")
	e.setMaxMsgSize(t, 10_000)
	e.request(t, parking.Retry, func(*parking.Row) bool { return true })
	e.wantEvents(t, "a", " 1*")
	e.wantStates(t, "parked 2")
}
