package poller_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/operate/accept"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The rows 1 to 3 are stored but not marked, and the stream has only the last of them left.
func TestRemovedMessagesOfAnInterruptedBatch(t *testing.T) {
	t.Parallel()
	const late = `SET LOCAL session_replication_role = replica; -- no trigger draws its seq again
		INSERT INTO outbox (seq, aggregate_type, aggregate_id, event_type) OVERRIDING SYSTEM VALUE VALUES (0, 'order', 'a', '0')`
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
			e := newPollEnv(t)
			config := jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgsPerSubject: 1, Duplicates: 100 * time.Millisecond}
			if c.queue {
				config.MaxMsgsPerSubject, config.Retention = 0, jetstream.WorkQueuePolicy
			}
			stream := e.NATS.Stream(t, config)
			for n := 1; n <= 3; n++ {
				e.Insert("a", n, 10)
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
				testkit.Exec(t, e.URL, c.change)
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

func TestInterruptedBatchIsRecognizedUnderAnotherMapping(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.Insert("a", 1, 10)
	testkit.Exec(t, e.URL, `UPDATE outbox SET headers = '{"Tenant": "x"}'`)
	e.interruptCommit(testkit.CommitLost)
	e.waitForDuplicateWindow()
	e.start(strings.Replace(pollConfig, "kind: event", `subject: "outbox.{aggregate_type}.{partition:4}", columns: {headers: ""}`, 1))
	e.wantUnpublished("")
	if n := e.count(); n != 1 {
		t.Errorf("%d messages, want 1", n)
	}
}

// The row is stored but not marked, and the stream would refuse it now. If it were parked, a retry would store it again.
func TestInterruptedBatchIsRecognizedAfterALimitWasLowered(t *testing.T) {
	for _, size := range []int{2_000, 200_000} { // the bridge frees the large messages that it cannot publish
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			t.Parallel()
			e := newPollEnv(t)
			e.SetMaxMsgSize(-1)
			e.Insert("a", 1, size)
			e.interruptCommit(testkit.CommitLost)
			e.SetMaxMsgSize(1000)
			e.waitForDuplicateWindow()

			e.start(pollConfig)
			e.wantUnpublished("")
			if n := e.count(); n != 1 {
				t.Errorf("%d messages, want 1", n)
			}
		})
	}
}

// The stream is recreated during a batch, which stores its row there, at a lower sequence than its batch record has.
func TestAcceptedLossKeepsWhatABatchHasStoredSince(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	e := newParkingEnv(t)
	e.Insert("a", 1, 10)
	e.Insert("a", 2, 10)
	first := e.start(pollConfig)
	e.wantUnpublished("")
	noError(t, first.stop())
	e.Insert("a", 3, 10)
	e.interruptCommit(testkit.CommitLost)
	stream, err := e.JS.Stream(t.Context(), "OUTBOX")
	noError(t, err)
	m, err := stream.GetMsg(t.Context(), 3)
	noError(t, err)
	noError(t, e.JS.DeleteStream(t.Context(), "OUTBOX"))
	e.NATS.Stream(t, stream.CachedInfo().Config)
	_, err = e.JS.PublishMsg(t.Context(), &nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data})
	noError(t, err)

	loss, err := accept.Check(t.Context(), e.load(pollConfig), slog.New(slog.DiscardHandler))
	noError(t, err)
	defer loss.Close()
	noError(t, loss.Apply(t.Context()))
	e.waitForDuplicateWindow()
	e.start(pollConfig)
	e.wantUnpublished("")
	if got := fmt.Sprint(e.messages()); got != "map[a:[3]]" {
		t.Errorf("the stream has %s", got)
	}
}
