package console_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestConsumersAreShownAsText(t *testing.T) {
	s := newSystem(t)
	s.updateStream(t, jetstream.StreamConfig{MaxAge: 168 * time.Hour})
	stream, err := s.nats.JetStream(t).Stream(t.Context(), "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	for name, filter := range map[string]string{"shipping": "outbox.order.*", "tiles": "geo.>"} {
		if _, err := stream.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: name, FilterSubject: filter}); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Exec(t, s.url, inbox.Schema+`SELECT tidegate.emit('order', n::text, 'OrderPaid', '{}') FROM generate_series(1, 92) n;
		INSERT INTO tidegate_inbox.reader (consumer, stream, seq, seen, subjects)
		VALUES ('<i>billing</i>', 'OUTBOX@`+stream.CachedInfo().Created.UTC().Format(time.RFC3339Nano)+`', 80, 80, '');
		INSERT INTO tidegate_inbox.parked (consumer, aggregate, msg_id, subject, headers, error)
		SELECT '<i>billing</i>', 'a', 'app/public.outbox/' || id, 's', '{}', 'no customer <img src=x>' FROM outbox WHERE seq = 1`)
	b := openBrowser(t, s.address)
	b.await(time.Minute, shows("92 behind")+" && "+shows("<i>billing</i>: its handler"))
	b.screenshot("consumers-box")
	b.open("Consumers")
	b.await(time.Minute, shows("no customer <img src=x>")+" && "+shows("shipping")+" && !document.querySelector('main img, main i')")
	b.screenshot("consumers")
	b.eval("!!(location.hash = 'events?id=public.outbox:" + testkit.Value[string](t, s.url, "SELECT id::text FROM outbox WHERE seq = 1") + "')")
	b.await(time.Minute, shows("parked no customer <img src=x>")+" && "+shows("not subscribed"))
	b.screenshot("consumers-event")
}
