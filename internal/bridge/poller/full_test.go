package poller_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// workQueue creates OUTBOX as a work queue, which cannot show what it has stored, and returns its consumer.
func (e *pollEnv) workQueue(most int64) jetstream.Consumer {
	e.t.Helper()
	consumer, err := e.NATS.Stream(e.t, jetstream.StreamConfig{
		Name: "OUTBOX", Subjects: []string{"outbox.>"}, Retention: jetstream.WorkQueuePolicy, MaxMsgs: most, Discard: jetstream.DiscardNew,
		Duplicates: 100 * time.Millisecond,
	}).CreateConsumer(e.t.Context(), jetstream.ConsumerConfig{Durable: "worker", AckPolicy: jetstream.AckExplicitPolicy})
	noError(e.t, err)
	return consumer
}

func TestFullStreamIsNamedAndStopsNoOtherOutbox(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	worker := e.workQueue(2)
	testkit.Exec(t, e.URL, "CREATE TABLE other (LIKE outbox INCLUDING ALL)")
	config := strings.NewReplacer(
		"stream: OUTBOX}]", `stream: OUTBOX}, {table: public.other, kind: event, stream: OTHER, subject: "other.{aggregate_id}"}]`,
		"2s}]", "2s}, {name: OTHER}]", `:0"}`, `:0", ready_grace: 1s}`).Replace(pollConfig)
	e.grant(config)
	const rows = 30 // enough partitions for every poller
	testkit.Exec(t, e.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', n, n FROM generate_series(1, $1::int) n", rows)
	b := e.start(config + "poll: {max_delay: 100ms}\n")
	testkit.Eventually(t, 20*time.Second, func() bool {
		r := b.Resources.Health.Readiness()
		return !r.Ready && strings.Contains(fmt.Sprint(r.Problems), "the stream does not accept messages: stream_full in OUTBOX")
	}, "readiness names the stream")
	testkit.Exec(t, e.URL, "INSERT INTO other (aggregate_type, aggregate_id, event_type) VALUES ('order', 'a', '1')")
	testkit.Eventually(t, 20*time.Second, func() bool {
		return testkit.Value[bool](t, e.URL, "SELECT published_at IS NOT NULL FROM other") && len(strings.Fields(e.unpublished())) == rows-2
	}, "the stored rows of both outboxes are marked")

	seen := map[string]bool{}
	for range rows {
		m, err := worker.Next()
		noError(t, err)
		seen[m.Headers().Get(event.HeaderEventType)] = true
		noError(t, m.Ack())
	}
	if len(seen) != rows {
		t.Errorf("%d deliveries had %d events", rows, len(seen))
	}
	e.wantUnpublished("")
	testkit.Eventually(t, 20*time.Second, func() bool { return b.Resources.Health.Readiness().Ready }, "the bridge is ready again")
}

func TestAcknowledgedRowsOfAnInterruptedBatchAreMarked(t *testing.T) {
	t.Parallel()
	for name, interrupt := range map[string]func(*bridge, *testkit.Proxy){
		"stop":            func(b *bridge, _ *testkit.Proxy) { noError(b.t, b.stop()) },
		"lost connection": func(_ *bridge, link *testkit.Proxy) { link.Refuse() },
		"timeout":         func(*bridge, *testkit.Proxy) {},
	} {
		t.Run(name, func(t *testing.T) {
			if name == "timeout" {
				testkit.RealClock(t, "the timeout of an acknowledgement")
			}
			t.Parallel()
			e := newPollEnv(t)
			worker := e.workQueue(-1)
			for n := 1; n <= 4; n++ {
				e.Insert("a", n, 10)
			}
			b, link := e.startUntil(pollConfig+"publish: {ack_timeout: 2s}\n", event.HeaderEventType+": 3")
			interrupt(b, link)
			e.wantUnpublished("3 4")
			noError(t, b.stop())
			e.start(pollConfig)
			for n := 1; n <= 4; n++ {
				m, err := worker.Next()
				noError(t, err)
				if got := m.Headers().Get(event.HeaderEventType); got != strconv.Itoa(n) {
					t.Fatalf("delivery %d is event %s", n, got)
				}
			}
		})
	}
}
