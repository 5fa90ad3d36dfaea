package docs_test

import (
	"regexp"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// TestReaderAccountCannotPublishToTheStream checks that a reader in its own account gets the events, but cannot make the server send
// anything to the stream. Within one account it could, with a request whose reply subject belongs to the stream.
func TestReaderAccountCannotPublishToTheStream(t *testing.T) {
	t.Setenv("TIDEGATE_NATS_PASSWORD", "a")
	t.Setenv("APP_NATS_PASSWORD", "b")
	conf := regexp.MustCompile("(?s)<!-- accounts -->\n```\n(.*?)```\n").FindStringSubmatch(read(t, "security.md"))[1]
	server := testkit.NATS(t, testkit.NATSConf(conf))
	connect := func(user, password string) *nats.Conn {
		conn, err := nats.Connect(server.BareURL(), nats.UserInfo(user, password))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(conn.Close)
		return conn
	}
	owner, err := jetstream.New(connect("tidegate", "a"))
	if err != nil {
		t.Fatal(err)
	}
	stream, err := owner.CreateStream(t.Context(), jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}})
	if err == nil {
		_, err = stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "orders", AckPolicy: jetstream.AckExplicitPolicy})
	}
	for range 2 {
		if err == nil {
			_, err = owner.Publish(t.Context(), "outbox.order.1", nil)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	app := connect("app", "b")
	for _, request := range []string{"tidegate.API.CONSUMER.INFO.OUTBOX.orders", "tidegate.API.CONSUMER.MSG.NEXT.OUTBOX.orders"} {
		if err := app.PublishRequest(request, "outbox.order.1", nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := app.Publish("outbox.order.1", nil); err != nil {
		t.Fatal(err)
	}
	reader, err := jetstream.NewWithAPIPrefix(app, "tidegate.API")
	if err != nil {
		t.Fatal(err)
	}
	consumer, err := reader.Consumer(t.Context(), "OUTBOX", "orders")
	if err != nil {
		t.Fatal(err)
	}
	m, err := consumer.Next()
	if err == nil {
		err = m.DoubleAck(t.Context())
	}
	if err != nil {
		t.Errorf("the application cannot read: %v", err)
	}
	if info, err := stream.Info(t.Context()); err != nil || info.State.LastSeq != 2 {
		t.Errorf("%v, %+v: only the bridge may add to the stream", err, info)
	}
}
