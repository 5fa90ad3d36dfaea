package faults_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// streamFaults are faults with streams that the bridge shares with other publishers, or that do not keep what is published.
func streamFaults() []fault {
	newest, queue := &recorder{}, &recorder{}
	return []fault{
		{
			name: "foreign publishers in the stream", description: "other clients publish to the same subjects, with and without another source's headers, while the bridge is killed",
			short: 1, setUp: withForeignPublishers, inject: killBridge, check: checkForeignMessagesKept,
		},
		{
			name: "stream with one message a subject", description: "max_msgs_per_subject is 1 while the bridge is killed; messages are recorded as they are stored",
			short: 1, setUp: newest.setUp(jetstream.StreamConfig{MaxMsgsPerSubject: 1}), inject: killBridge, compare: newest.compare,
		},
		{
			name: "stream with work-queue retention", description: "workers acknowledge messages after 25 s, which removes them, while the bridge is killed; messages are recorded as they are stored",
			short: 1, setUp: queue.setUp(jetstream.StreamConfig{Retention: jetstream.WorkQueuePolicy}), inject: killAfterAcks, compare: queue.compare,
		},
	}
}

// withForeignPublishers publishes messages of other clients until the test ends.
func withForeignPublishers(t *testing.T, _ *env.Options) func(*testRun) {
	t.Helper()
	return func(tr *testRun) {
		tr.bridge = tr.Start(tr)
		ctx, cancel := context.WithCancel(context.Background())
		var done sync.WaitGroup
		random := rand.New(rand.NewPCG(tr.random.Uint64(), 0))
		done.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				if err := tr.PublishForeign(context.Background(), foreignMessage(n, random)); err != nil {
					t.Errorf("publish as another client: %v", err)
					return
				}
				pause(ctx, 5*time.Millisecond)
			}
		})
		t.Cleanup(func() { cancel(); done.Wait() })
	}
}

// foreignMessage returns a message of another client on one of the bridge's subjects: without headers, with an id, or with the headers of
// another source's bridge.
func foreignMessage(n int, random *rand.Rand) *nats.Msg {
	aggregate := fmt.Sprintf("w%d-%d", random.IntN(3), random.IntN(40))
	m := nats.NewMsg("outbox.order." + aggregate)
	m.Data = []byte("theirs")
	switch n % 3 {
	case 1:
		m.Header.Set(event.HeaderMsgID, strconv.Itoa(n))
	case 2:
		m.Header.Set(event.HeaderMsgID, fmt.Sprintf("other/public.outbox/%d", n))
		m.Header.Set(event.HeaderPosition, fmt.Sprintf("other/00000001-%016X-00000000", uint64(1)<<60))
		m.Header.Set(event.HeaderAggregateType, "order")
		m.Header.Set(event.HeaderAggregateID, aggregate)
	}
	return m
}

// checkForeignMessagesKept checks that all messages of other clients are still in the stream.
func checkForeignMessagesKept(tr *testRun) {
	low := tr.Foreign()
	report := tr.Compare(tr)
	if high := tr.Foreign(); low == 0 || report.Foreign < low || report.Foreign > high {
		tr.Errorf("other clients published %d to %d messages, the stream has %d", low, high, report.Foreign)
	}
}

func pause(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}

// recorder records in order what a stream stores, even if the stream does not keep it: the server republishes every message after
// storing it.
type recorder struct {
	mu       sync.Mutex
	messages []audit.Message
}

const republished = "stored."

// setUp creates the stream of a fault, and a consumer if the stream is a work queue.
func (r *recorder) setUp(config jetstream.StreamConfig) func(*testing.T, *env.Options) func(*testRun) {
	config.Name, config.Subjects, config.Duplicates = env.Stream, []string{"outbox.>"}, 2*time.Second
	config.RePublish = &jetstream.RePublish{Source: ">", Destination: republished + ">", HeadersOnly: true}
	return func(t *testing.T, _ *env.Options) func(*testRun) {
		t.Helper()
		return func(tr *testRun) {
			sub, err := tr.NATS.Connect(tr).Subscribe(republished+">", r.add)
			if err != nil {
				tr.Fatal(err)
			}
			if err := sub.SetPendingLimits(-1, -1); err != nil {
				tr.Fatal(err)
			}
			stream := tr.NATS.Stream(tr, config)
			if config.Retention == jetstream.WorkQueuePolicy {
				startWorker(tr, stream)
			}
		}
	}
}

func (r *recorder) add(m *nats.Msg) {
	sequence, err := strconv.ParseUint(m.Header.Get("Nats-Sequence"), 10, 64)
	if err != nil {
		sequence = 0 // compare finds the gap
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.messages = append(r.messages, audit.Read(sequence, m.Header.Get("Nats-Subject"), m.Header))
}

// compare waits until every stored message is recorded, and checks that the record has no gap.
func (r *recorder) compare(tr *testRun) *audit.Report {
	stored, _ := tr.Stored()
	testkit.Eventually(tr, patience, func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return uint64(len(r.messages)) >= stored
	}, "all of %d messages are recorded", stored)
	ledger := tr.Ledger(tr)
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, m := range r.messages {
		if m.Sequence != uint64(i+1) {
			tr.Fatalf("record number %d is of message %d", i+1, m.Sequence)
		}
		ledger.Store(m)
	}
	report := ledger.Report()
	return &report
}

// ackDelay is how far the workers of a queue lag. Messages stored since the last checkpoint must still be there when the bridge
// returns: otherwise it cannot find out that they were stored.
const ackDelay = 25 * time.Second

// startWorker removes messages from the queue, each some time after it arrived.
func startWorker(tr *testRun, stream jetstream.Stream) {
	consumer, err := stream.CreateConsumer(tr.Context(), jetstream.ConsumerConfig{
		Durable: "worker", AckPolicy: jetstream.AckExplicitPolicy, AckWait: 10 * time.Minute, MaxAckPending: -1,
	})
	if err != nil {
		tr.Fatal(err)
	}
	consuming, err := consumer.Consume(func(m jetstream.Msg) { time.AfterFunc(ackDelay, func() { _ = m.Ack() }) })
	if err != nil {
		tr.Fatal(err)
	}
	tr.Cleanup(consuming.Stop)
}

// killAfterAcks kills the bridge once the workers have removed messages.
func killAfterAcks(tr *testRun) {
	testkit.Eventually(tr, 2*ackDelay+patience, func() bool {
		stream, err := tr.JS.Stream(tr.Context(), env.Stream)
		return err == nil && stream.CachedInfo().State.FirstSeq > 1
	}, "messages are removed")
	killBridge(tr)
}
