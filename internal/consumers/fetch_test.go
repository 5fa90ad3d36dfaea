package consumers

import (
	"log/slog"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
	"github.com/tidegate-cdc/tidegate/publish"
)

// A cluster announces a new consumer before all its servers route requests to it.
func TestFetchAsksAgainUntilANewConsumerIsReached(t *testing.T) {
	ctx := t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	conn := connectToNewServer(t)

	answers := make(chan *nats.Msg, 2)
	answers <- &nats.Msg{Header: nats.Header{"Status": {"503"}}}
	answers <- &nats.Msg{Reply: "ack", Data: []byte("event")}
	must(conn.NATS().Subscribe("$JS.API.CONSUMER.MSG.NEXT.S.new", func(request *nats.Msg) {
		if err := request.RespondMsg(<-answers); err != nil {
			t.Error(err)
		}
	}))

	got, err := (&survey{conn: conn}).fetch(ctx, &jetstream.ConsumerInfo{Stream: "S", Name: "new"}, 1)
	if err != nil || len(got) != 1 {
		t.Errorf("fetched %d messages (%v), want 1", len(got), err)
	}
}

func TestFetchObeysTheLargestBatch(t *testing.T) {
	ctx := t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	conn := connectToNewServer(t)

	const stored = 10
	js := conn.JetStream()
	must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "S"}))
	for range stored {
		must(js.Publish(ctx, "S", nil))
	}

	for _, wanted := range []int{2, 6, 7, stored, stored + 1} {
		consumer, err := js.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{MaxRequestBatch: 3})
		must(consumer, err)
		got, err := (&survey{conn: conn}).fetch(ctx, consumer.CachedInfo(), wanted)
		if err != nil || len(got) != min(wanted, stored) {
			t.Errorf("asked for %d of %d messages, and got %d (%v)", wanted, stored, len(got), err)
		}
	}
}

func connectToNewServer(t *testing.T) *publish.Conn {
	t.Helper()
	conn, err := publish.Connect(t.Context(), publish.Config{URL: natstest.Start(t, nil).URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	return conn
}
