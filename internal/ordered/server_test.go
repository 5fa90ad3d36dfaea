package ordered

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
	"github.com/tidegate-cdc/tidegate/publish"
)

func testContext(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Patience(time.Minute))
	t.Cleanup(cancel)
	return ctx
}

func connectWith(t testing.TB, s *natstest.Server, h publish.Hooks) *publish.Conn {
	t.Helper()
	conn, err := publish.Connect(testContext(t), publish.Config{Name: "test", URL: s.URL()}, slog.New(slog.DiscardHandler), h)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return conn
}

func ensure(t testing.TB, c *publish.Conn, s publish.StreamConfig, subjects ...string) *publish.Stream {
	t.Helper()
	s.Create = true
	st, err := c.EnsureStream(testContext(t), s, subjects, false)
	if err != nil {
		t.Fatal(err)
	}
	return st
}

// streamIDs returns the ids of all messages in the stream, in order and including duplicates.
func streamIDs(t testing.TB, c *publish.Conn, name string) (ids []string) {
	t.Helper()
	ctx := testContext(t)
	cons, err := c.JetStream().OrderedConsumer(ctx, name, jetstream.OrderedConsumerConfig{HeadersOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	info, err := cons.Info(ctx)
	if err != nil {
		t.Fatal(err)
	}
	messages, err := cons.Messages() // cons.Next would create a consumer for every message
	if err != nil {
		t.Fatal(err)
	}
	defer messages.Stop()
	for uint64(len(ids)) < info.NumPending {
		m, err := messages.Next(jetstream.NextContext(ctx))
		if err != nil {
			t.Fatalf("read message %d of %d: %v", len(ids)+1, info.NumPending, err)
		}
		ids = append(ids, m.Headers().Get(event.HeaderMsgID))
	}
	return ids
}
