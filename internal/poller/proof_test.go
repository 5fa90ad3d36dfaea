package poller_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The rows 1 to 3 are stored but not marked, and the stream has only the last of them left.
func TestRemovedMessagesOfAnInterruptedBatch(t *testing.T) {
	const late = `INSERT INTO outbox (seq, aggregate_type, aggregate_id, event_type) OVERRIDING SYSTEM VALUE VALUES (0, 'order', 'a', '0')`
	for name, c := range map[string]struct {
		queue  bool
		batch  int
		change string
		want   string // the last sequence, and its event
	}{
		"replaced":                     {false, 100, "", "3: 3"},
		"replaced, smaller batches":    {false, 1, "", "3: 3"},
		"replaced, a row commits late": {false, 100, late, "7: 3"},
		"consumed, smaller batches":    {true, 1, "", "3: 3"},
		"consumed, a row commits late": {true, 1, late, "4: 0"},
		"consumed, the ids are reused": {true, 100, `UPDATE outbox SET payload = '"other"'`, "6: 3"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := &parkingEnv{pollEnv: newPollEnv(t)}
			config := jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgsPerSubject: 1, Duplicates: 100 * time.Millisecond}
			if c.queue {
				config.MaxMsgsPerSubject, config.Retention = 0, jetstream.WorkQueuePolicy
			}
			stream := e.nats.Stream(t, config)
			for n := 1; n <= 3; n++ {
				e.insert("a", n, 10)
			}
			e.interruptCommit(testkit.CommitLost)
			if c.queue {
				worker, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "worker"})
				noError(t, err)
				for range 2 {
					m, err := worker.Next()
					noError(t, err)
					noError(t, m.DoubleAck(t.Context()))
				}
			}
			if c.change != "" {
				testkit.Exec(t, e.url, c.change)
			}
			e.waitForDuplicateWindow()
			e.start(pollConfig + fmt.Sprintf("poll: {batch: %d}\n", c.batch))
			e.wantUnpublished("")
			m, err := stream.GetLastMsgForSubject(t.Context(), "outbox.order.a")
			noError(t, err)
			if got := fmt.Sprint(m.Sequence, ": ", m.Header.Get(event.HeaderEventType)); got != c.want {
				t.Errorf("the last message is %q, want %q", got, c.want)
			}
		})
	}
}
