package poller_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// insertRows inserts rows one after another until stop is called. stop returns the number of rows.
func (e *pollEnv) insertRows() (stop func() int) {
	ctx, cancel := context.WithCancel(context.Background())
	conn := testkit.Connect(e.t, e.URL)
	var (
		writing sync.WaitGroup
		n       int
	)
	writing.Go(func() {
		for pace := time.Tick(time.Second / time.Duration(testkit.Repeats(50, 500))); ctx.Err() == nil; n++ {
			<-pace
			if _, err := conn.Exec(context.Background(), insertOne); err != nil {
				e.t.Error(err)
				return
			}
		}
	})
	return func() int {
		cancel()
		writing.Wait()
		return n
	}
}

func (e *pollEnv) deleteKey(bucket, key string) {
	e.t.Helper()
	kv, err := e.NATS.JetStream(e.t).KeyValue(e.t.Context(), bucket)
	if err == nil {
		err = kv.Delete(e.t.Context(), key)
	}
	if err != nil {
		e.t.Fatal(err)
	}
}

// TestSwitchFromSlotToPollingPublishesEveryRowOnce follows docs/polling.md while the application writes.
func TestSwitchFromSlotToPollingPublishesEveryRowOnce(t *testing.T) {
	e := newPollEnv(t)
	e.grant(slotConfig)
	slot := e.start(slotConfig)
	e.waitForSlot()
	stop := e.insertRows()
	defer stop()
	js := e.NATS.JetStream(t)
	waitForMore := func(by uint64) {
		t.Helper()
		from := uint64(0)
		testkit.Eventually(t, 20*time.Second, func() bool {
			s, err := js.Stream(t.Context(), "OUTBOX")
			if err != nil {
				return false
			}
			if n := s.CachedInfo().State.Msgs; from == 0 {
				from = n
			} else if n >= from+by {
				return true
			}
			return false
		}, "%d more rows are published", by)
	}
	waitForMore(50)
	e.role.Grant(t, e.fill(pollConfig), nil) // the slot now sees rows whose seq is drawn again
	waitForMore(50)

	session := testkit.Connect(t, e.URL)
	do := func(sql string, args ...any) {
		t.Helper()
		if _, err := session.Exec(t.Context(), sql, args...); err != nil {
			t.Fatal(err)
		}
	}
	do("BEGIN")
	do("LOCK TABLE public.outbox IN SHARE ROW EXCLUSIVE MODE")
	var lsn string
	if err := session.QueryRow(t.Context(), "SELECT pg_current_wal_insert_lsn()::text").Scan(&lsn); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 30*time.Second, func() bool {
		return testkit.Value[bool](t, e.URL, "SELECT confirmed_flush_lsn >= $1::text::pg_lsn FROM pg_replication_slots WHERE slot_name = 'tidegate'", lsn)
	}, "the slot is confirmed up to %s", lsn)
	if err := slot.stop(); err != nil {
		t.Fatal(err)
	}
	do("UPDATE public.outbox SET published_at = now() WHERE published_at IS NULL")
	do("COMMIT")
	testkit.Eventually(t, 10*time.Second, func() bool {
		return testkit.Value[bool](t, e.URL, "SELECT NOT active FROM pg_replication_slots WHERE slot_name = 'tidegate'")
	}, "the slot is inactive")
	do("SELECT pg_drop_replication_slot('tidegate')")
	e.deleteKey("tidegate", "app")

	e.grant(pollConfig)
	e.start(pollConfig)
	waitForMore(50)
	stop()
	testkit.AllStored(t, 20*time.Second, e.URL, e.NATS, "OUTBOX", audit.Outbox("app"))
}

// TestSwitchFromPollingToSlotPublishesEveryRowOnce follows docs/polling.md while the application writes.
func TestSwitchFromPollingToSlotPublishesEveryRowOnce(t *testing.T) {
	e := newPollEnv(t)
	stop := e.insertRows()
	defer stop()
	polling := e.start(pollConfig)
	testkit.Eventually(t, 20*time.Second, func() bool {
		return testkit.Value[int](t, e.URL, "SELECT count(*)::int FROM outbox WHERE published_at IS NOT NULL") > 50
	}, "rows are polled")
	if err := polling.stop(); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, e.URL, "DELETE FROM public.outbox WHERE published_at IS NOT NULL")
	e.deleteKey("tidegate_parked", "poll.app.polled")

	text := strings.Replace(slotConfig, "snapshot: skip", "snapshot: publish", 1)
	e.grant(text)
	e.start(text)
	e.waitForSlot()
	n := uint64(stop())
	e.wantMessages(n)
	consumer, err := e.NATS.JetStream(t).OrderedConsumer(t.Context(), "OUTBOX", jetstream.OrderedConsumerConfig{HeadersOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	messages, err := consumer.Messages() // consumer.Next would create a consumer for every message
	noError(t, err)
	defer messages.Stop()

	ids := map[string]bool{}
	for range n {
		m, err := messages.Next(jetstream.NextMaxWait(testkit.Patience(30 * time.Second)))
		if err != nil {
			t.Fatal(err)
		}
		ids[m.Headers().Get(event.HeaderMsgID)] = true
	}
	if len(ids) != int(n) {
		t.Errorf("%d rows, but %d different messages", n, len(ids))
	}
}
