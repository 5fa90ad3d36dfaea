package inbox_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The only consumer that the stream allows was left by a killed instance, and each start continues from a large event.
func TestLargeEventsBehindALeafNodeWithOneConsumer(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := &env{url: testkit.SharedPostgres(t).PlainDatabase(t), js: testkit.StartHostedNATS(t).JetStream(t)}
	testkit.Exec(t, e.url, inbox.Schema)
	e.createStream(t, jetstream.StreamConfig{MaxBytes: 1 << 24, MaxConsumers: 1})
	left := jetstream.ConsumerConfig{Description: "tidegate inbox hosted", InactiveThreshold: time.Hour}
	if _, err := e.js.CreateConsumer(t.Context(), <-e.js.StreamNames(t.Context()).Name(), left); err != nil {
		t.Fatal(err)
	}
	var got collector
	var want []int64
	for version := 1; version <= 3; version++ {
		m := message("a", version)
		m.Data, want = make([]byte, 900_000), append(want, int64(version))
		e.publish(t, m)
		c := e.consumer(t, inbox.Config{Name: "hosted"}, got.handle)
		stop := start(t, c)
		testkit.Eventually(t, time.Minute, func() bool { return c.Stats().Handled == 1 }, "the event is applied")
		stop()
	}
	got.wait(t, want...)
}
