package grants_test

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

// TestConsumerMayReadOnlyOurStreams has the subjects that the clients for Go, JavaScript and Python, and the nats tool, publish to.
func TestConsumerMayReadOnlyOurStreams(t *testing.T) {
	server := testkit.NATS(t, testkit.NATSConf(leastprivilege.WithAllNATSUsers(permissions(t, "").ServerConf())))
	for subject, want := range map[string]bool{
		"$JS.API.INFO":                                   true,
		"$JS.API.STREAM.NAMES":                           true,
		"$JS.API.CONSUMER.CREATE.OUTBOX":                 true,
		"$JS.API.CONSUMER.CREATE.OUTBOX.town.outbox.a.1": true,
		"$JS.API.CONSUMER.DURABLE.CREATE.OUTBOX.town":    true,
		"$JS.API.CONSUMER.NAMES.OUTBOX":                  true,
		"$JS.ACK.OUTBOX.town.1.2.3.4.5":                  true,
		"$JS.ACK.hub.HASH.OUTBOX.town.1.2.3.4.5":         true,
		"$JS.FC.OUTBOX.town.abcd":                        true,
		"$JS.FC._.HASH.OUTBOX.town.abcd":                 true,
		"$JS.ACK.OTHER.town.1.2.3.4.5":                   false,
		"$JS.API.CONSUMER.CREATE.KV_tidegate_parked":     false,
		"$JS.API.CONSUMER.DURABLE.CREATE.OTHER.OUTBOX":   false,
		"$JS.API.STREAM.PURGE.OUTBOX":                    false,
		"outbox.order.1":                                 false,
	} {
		conn := server.Connect(t, nats.UserInfo(natsuser.Consumer, natsuser.Consumer), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
		if err := errors.Join(conn.Publish(subject, nil), conn.Flush()); err != nil {
			t.Fatal(err)
		}
		if allowed := conn.LastError() == nil; allowed != want {
			t.Errorf("it may publish to %s: %t", subject, allowed)
		}
	}
}

// TestConsumerGetsMoreThanOneWindowOfAPushConsumer needs the answers to flow control, without which the server stops after 2 MB.
func TestConsumerGetsMoreThanOneWindowOfAPushConsumer(t *testing.T) {
	const events = 40
	server := testkit.NATS(t, testkit.NATSConf(leastprivilege.WithAllNATSUsers(permissions(t, "").ServerConf())))
	admin := server.JetStream(t, nats.UserInfo(natsuser.Administrator, natsuser.Administrator))
	if _, err := admin.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}}); err != nil {
		t.Fatal(err)
	}
	for range events {
		if _, err := admin.Publish(t.Context(), "outbox.order.1", make([]byte, 200<<10)); err != nil {
			t.Fatal(err)
		}
	}

	js, err := server.Connect(t, nats.UserInfo(natsuser.Consumer, natsuser.Consumer)).JetStream()
	if err != nil {
		t.Fatal(err)
	}
	ordered, err := js.SubscribeSync("outbox.order.*", nats.OrderedConsumer())
	if err != nil {
		t.Fatal(err)
	}
	for i := range events {
		if _, err := ordered.NextMsg(time.Minute); err != nil {
			t.Fatalf("event %d: %v", i, err)
		}
	}
}
