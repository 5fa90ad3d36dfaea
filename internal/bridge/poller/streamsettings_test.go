package poller_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// withOwnStream runs a test with a slot and with polling, on a stream that exists before the bridge starts.
func withOwnStream(t *testing.T, c jetstream.StreamConfig, test func(e *pollEnv, s jetstream.Stream, start func() *bridge)) {
	t.Helper()
	c.Name, c.Subjects = "OUTBOX", []string{"outbox.>"}
	for kind, text := range map[string]string{"wal": slotConfig, "poll": pollConfig} {
		t.Run(kind, func(t *testing.T) {
			e := newPollEnvFor(t, testkit.SharedPostgres(t).DatabaseFrom(t, env.Migrated), text)
			test(e, e.NATS.Stream(t, c), func() *bridge {
				b := e.start(strings.Replace(text, "{{.NATS}}", e.NATS.URL(), 1)) // this user may list consumers
				if kind == "wal" {
					e.waitForSlot()
				}
				return b
			})
		})
	}
}

func TestRowsWaitForAConsumerOfAnInterestStream(t *testing.T) {
	withOwnStream(t, jetstream.StreamConfig{Retention: jetstream.InterestPolicy}, func(e *pollEnv, s jetstream.Stream, start func() *bridge) {
		t, b := e.t, start()
		consume := func(kind string) {
			if _, err := s.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: kind, FilterSubject: "outbox." + kind + ".>"}); err != nil {
				t.Fatal(err)
			}
		}
		insert := func(kind string) {
			testkit.Exec(t, e.URL, fmt.Sprintf(`INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
				SELECT '%s', n %% 50, 'e', '{}' FROM generate_series(1, 100) n`, kind))
		}
		consume("order")
		consume("invoice")
		insert("order")
		e.wantMessages(100)
		if err := s.DeleteConsumer(t.Context(), "invoice"); err != nil {
			t.Fatal(err)
		}
		insert("invoice")
		insert("order")
		e.wantMessages(200)
		testkit.Eventually(t, 20*time.Second, func() bool { return b.Resources.Health.Reported("consumers") }, "the missing consumer is reported")
		consume("invoice")
		e.wantMessages(300)
		testkit.Eventually(t, 20*time.Second, func() bool { return !b.Resources.Health.Reported("consumers") }, "the problem is cleared")
	})
}

func TestChangedStreamSettingsAreNoticed(t *testing.T) {
	testkit.RealClock(t, "the next check of the stream")
	withOwnStream(t, jetstream.StreamConfig{}, func(e *pollEnv, s jetstream.Stream, start func() *bridge) {
		t, b := e.t, start()
		testkit.Exec(t, e.URL, insertOne)
		e.wantMessages(1)
		c := s.CachedInfo().Config
		c.NoAck = true
		if _, err := e.NATS.JetStream(t).UpdateStream(t.Context(), c); err != nil {
			t.Fatal(err)
		}
		if err := b.wait(); exitcode.Code(err) != exitcode.NATS || !strings.Contains(err.Error(), "does not acknowledge") {
			t.Errorf("ended with %v", err)
		}
	})
}
