package poller_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// allowBatches lets the stream take atomic batches, up to a number of messages. It reports whether the server is new enough.
func (e *pollEnv) allowBatches(most int64) bool {
	e.t.Helper()
	able := !e.Operator().OlderThan(publish.BatchesSince())
	_, err := e.JS.UpdateStream(e.t.Context(), jetstream.StreamConfig{
		Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgSize: 1500, MaxMsgs: most, Duplicates: 100 * time.Millisecond,
		Discard: jetstream.DiscardNew, AllowAtomicPublish: able,
	})
	noError(e.t, err)
	return able
}

func unansweredBatch(stored bool) func(*pollEnv, string) {
	return func(e *pollEnv, config string) {
		e.allowBatches(-1)
		w := &tripwire{link: testkit.NewProxy(e.t, e.NATS.Address()), text: []byte("Event-Type: 100"), deaf: stored}
		b := e.startBehind(config, w)
		testkit.Eventually(e.t, time.Minute, func() bool { return !stored || e.count() == 100 }, "the rows are stored")
		testkit.Exec(e.t, e.URL, "UPDATE outbox SET retries = 1") // the application does not wait for NATS
		noError(e.t, b.stop())
		e.waitForDuplicateWindow()
		e.start(config)
	}
}

func TestBusyAggregateIsStoredOnceAndInOrder(t *testing.T) {
	t.Parallel()
	wantBatch := func(e *pollEnv, config string, want bool) {
		e.start(config)
		e.wantPending(0)
		m, err := e.Operator().Message(e.t.Context(), "OUTBOX", 50)
		noError(e.t, err)
		if got := m.Header.Get(publish.HeaderBatchID) != ""; got != want {
			e.t.Errorf("sent in an atomic batch: %t, want %t", got, want)
		}
	}
	for name, run := range map[string]func(e *pollEnv, config string){
		"accepted":    func(e *pollEnv, config string) { wantBatch(e, config, e.allowBatches(-1)) },
		"not allowed": func(e *pollEnv, config string) { wantBatch(e, config, false) },
		"turned off": func(e *pollEnv, config string) {
			e.allowBatches(-1)
			wantBatch(e, strings.Replace(config, "2s}", "2s, batches: false}", 1), false)
		},
		"refused row": func(e *pollEnv, config string) {
			e.allowBatches(-1)
			testkit.Exec(e.t, e.URL, "UPDATE outbox SET payload = repeat('1', 2000) WHERE seq = 50")
			e.start(config)
			e.WantStates("parked 50")
			e.wantPending(51)
			e.SetMaxMsgSize(-1) // this also forbids batches
			e.RequestAndWait(parking.Retry, "50")
		},
		"full stream": func(e *pollEnv, config string) {
			e.allowBatches(60)
			e.start(config)
			e.wantPending(40)
			e.waitForDuplicateWindow()
			e.allowBatches(-1)
		},
		"unanswered":            unansweredBatch(false),
		"unanswered but stored": unansweredBatch(true),
	} {
		for aggregate, mapping := range map[string]string{"a": "columns: {aggregate_id: key}, order_by: seq, ", "all": "order_by: at, "} {
			t.Run(name+"/"+aggregate, func(t *testing.T) {
				if name != "accepted" && name != "refused row" {
					testkit.Long(t)
				}
				t.Parallel()
				config := mappedConfig(mapping+byState, "")
				e := newParkingEnv(t)
				testkit.Exec(t, e.URL, mappedTable+"; ALTER TABLE outbox ADD seq serial;"+mappedRows("a", 1, 100, 1))
				e.grant(config)
				run(e, config)
				e.wantPending(0)
				e.wantSeries(aggregate, 100)
			})
		}
	}
}

// After an interruption rows are sent singly. If such a batch ran into its timeout, that would be the next interruption.
func TestAtomicBatchesResumeAfterAnInterruptionAtADistance(t *testing.T) {
	testkit.Long(t)
	for aggregate, mapping := range map[string]string{"a": "columns: {aggregate_id: key}, order_by: seq, ", "all": "order_by: at, "} {
		t.Run(aggregate, func(t *testing.T) {
			t.Parallel()
			const rows = 1200
			config := mappedConfig(mapping+byState, "batch: 400")
			e := newParkingEnv(t)
			testkit.Exec(t, e.URL, mappedTable+"; ALTER TABLE outbox ADD seq serial;"+mappedRows("a", 1, rows, 1))
			e.grant(config)
			able := e.allowBatches(-1)
			interrupted, _ := e.startUntil(config, "Event-Type: 100")
			noError(t, interrupted.stop())
			e.waitForDuplicateWindow()

			far := testkit.NewProxy(t, e.NATS.Address())
			far.Slow(50*time.Millisecond, 0) // 400 single messages take 40 s
			e.start(strings.Replace(e.fill(config), e.NATS.Address(), far.Address(), 1))
			testkit.Drain(t, time.Minute, func() int { return rows - e.count() }, "the rows are stored")
			e.wantPending(0)
			e.wantSeries(aggregate, rows)
			m, err := e.Operator().Message(t.Context(), "OUTBOX", rows-50)
			noError(t, err)
			if able && m.Header.Get(publish.HeaderBatchID) == "" {
				t.Error("the last rows were still sent singly")
			}
		})
	}
}
