package inprocess

import (
	"context"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Messages returns the number of messages in a stream, or 0 if it cannot be read.
func Messages(t *testing.T, js jetstream.JetStream, stream string) uint64 {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Patience(5*time.Second))
	defer cancel()
	s, err := js.Stream(ctx, stream)
	if err != nil {
		return 0
	}
	return s.CachedInfo().State.Msgs
}

// Stored returns the messages of a subject in the order of the stream.
func Stored(t *testing.T, js jetstream.JetStream, subject string) (all []jetstream.Msg) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Patience(20*time.Second))
	defer cancel()
	consumer, err := js.OrderedConsumer(ctx, "OUTBOX", jetstream.OrderedConsumerConfig{FilterSubjects: []string{subject}})
	if err != nil {
		t.Fatal(err)
	}
	info, err := consumer.Info(ctx)
	if err != nil {
		t.Fatal(err)
	}
	stream, err := consumer.Messages()
	if err != nil {
		t.Fatal(err)
	}
	defer stream.Stop()
	for range info.NumPending {
		m, err := stream.Next()
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, m)
	}
	return all
}

// Slots returns the number of slots of the database at a URL that meet an SQL condition.
func Slots(t *testing.T, url, where string) int {
	t.Helper()
	return testkit.Value[int](t, url, "SELECT count(*)::int FROM pg_replication_slots WHERE database = current_database() AND "+where)
}
