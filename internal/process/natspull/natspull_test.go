package natspull

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// A cluster announces a new consumer before all its servers route requests to it. Here the consumer appears after the first request.
func TestNewConsumerIsAskedAgainUntilItIsReached(t *testing.T) {
	js, ctx := testkit.NATS(t).JetStream(t), t.Context()
	must := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "S"}))
	for range 3 {
		must(js.Publish(ctx, "S", nil))
	}
	r, err := Open(js.Conn(), jetstream.DefaultAPIPrefix, &jetstream.ConsumerInfo{Stream: "S", Name: "new"}, 10)
	must(r, err)
	defer r.Close()

	r.newUntil = time.Now().Add(time.Minute)
	replies := r.replies
	r.replies = make(chan *nats.Msg)
	go func() { // passes the replies on, and creates the consumer after the first
		for first := true; ; first = false {
			select {
			case m := <-replies:
				if first {
					_, _ = js.CreateConsumer(ctx, "S", jetstream.ConsumerConfig{Durable: "new"})
				}
				r.replies <- m
			case <-ctx.Done():
				return
			}
		}
	}()
	fetch := func() (n int, err error) {
		for _, err := range r.Fetch(ctx) {
			if err != nil {
				return n, err
			}
			n++
		}
		return n, nil
	}
	if n, err := fetch(); n != 3 || err != nil {
		t.Fatalf("fetched %d messages (%v), want 3", n, err)
	}
	must(nil, js.DeleteConsumer(ctx, "S", "new"))
	if _, err := fetch(); !errors.Is(err, errUnrouted) || ctx.Err() != nil {
		t.Errorf("a consumer that is gone: got %v, want %v at once", err, errUnrouted)
	}
}
