package console_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestConsumersAreShownAsText(t *testing.T) {
	testkit.Long(t)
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
	b.await(time.Minute, shows("92 behind")+" && "+shows("<i>billing</i>: it is not running, and has unread events, and its handler has failed"))
	if b.eval(shows("are parked")) {
		t.Errorf("the bridge has no parked row, but the page says:\n%s", b.text())
	}
	b.screenshot("consumers-box")
	b.open("Consumers")
	b.await(time.Minute, shows("no customer <img src=x>")+" && "+shows("shipping")+" && !document.querySelector('main img, main i')")
	b.screenshot("consumers")
	b.await(timeout, shows("Oldest failing event: "+testkit.Value[string](t, s.url, "SELECT msg_id FROM tidegate_inbox.parked")))
	do(b, chromedp.Click(".problem a"))
	b.await(time.Minute, shows("parked by this consumer no customer <img src=x>")+" && "+shows("not subscribed"))
	b.screenshot("consumers-event")
}

func TestAWaitIsShownAsText(t *testing.T) {
	const answer = "POST got 401: <img src=x>"
	for name, flags := range map[string][]string{"with payloads": nil, "without payloads": {"--no-payloads"}} {
		t.Run(name, func(t *testing.T) {
			if flags != nil {
				testkit.Long(t)
			}
			s := newSystem(t, flags...)
			stream, err := s.nats.JetStream(t).Stream(t.Context(), "OUTBOX")
			if err != nil {
				t.Fatal(err)
			}
			s.insertOrder(t, "1", "OrderPaid", "{}")

			// The view keeps the report fresh.
			testkit.Exec(t, s.url, inbox.Schema+`INSERT INTO tidegate_inbox.reader (consumer, stream, seq, seen, subjects, beat)
				VALUES ('shipping', 'OUTBOX@`+stream.CachedInfo().Created.UTC().Format(time.RFC3339Nano)+`', 0, 0, '', now() + interval '30 min');
				ALTER TABLE tidegate_inbox.reader RENAME TO stored_reader;
				CREATE VIEW tidegate_inbox.reader AS SELECT *,
					jsonb_build_object('cause', 'unauthorized', 'reason', '`+answer+`', 'since', now() - interval '7 min', 'at', now()) AS waits_for
				FROM tidegate_inbox.stored_reader`)
			b := openBrowser(t, s.address)
			waits := shows("waits for its application, which denies access")
			asText := fmt.Sprintf("%s && (%s) === %t && !document.querySelector('main img')", waits, shows(answer), flags == nil)

			b.await(time.Minute, waits)
			b.open("Consumers")
			b.await(time.Minute, asText+" && "+shows("running")+" && "+shows("the token that the application expects"))
			b.screenshot("consumers-wait")
			b.eval("!!(location.hash = 'events?id=public.outbox:" + testkit.Value[string](t, s.url, "SELECT id::text FROM outbox") + "')")
			b.await(time.Minute, asText+" && "+shows("not applied yet"))
		})
	}
}

func TestConsumersInTroubleAreSeenEverywhere(t *testing.T) {
	testkit.Long(t)
	s := newSystem(t)
	s.updateStream(t, jetstream.StreamConfig{MaxAge: 168 * time.Hour})
	stream, err := s.nats.JetStream(t).Stream(t.Context(), "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, s.url, inbox.Schema+`SELECT tidegate.emit('order', n::text, 'OrderPaid', '{}') FROM generate_series(1, 92) n`)
	addInbox := func(name string, position int) {
		testkit.Exec(t, s.url, `INSERT INTO tidegate_inbox.reader (consumer, stream, seq, seen, subjects) VALUES ($1, $2, $3, $3, '')`,
			name, "OUTBOX@"+stream.CachedInfo().Created.UTC().Format(time.RFC3339Nano), position)
	}
	const badge = `document.querySelector("nav a[href='#consumers'] .badge")`
	b := openBrowser(t, s.address)
	b.await(time.Minute, shows("92 in OUTBOX")+" && document.querySelector('.verdict.ok') && !"+badge)

	b.open("Events")
	addInbox("search", 92)
	addInbox("billing", 92)
	testkit.Exec(t, s.url, `INSERT INTO tidegate_inbox.parked (consumer, aggregate, msg_id, subject, headers, error)
		VALUES ('billing', 'a', 'id', 's', '{}', 'customer 17 has no address')`)
	b.await(time.Minute, "document.title.startsWith('⚠ 1 consumer is in trouble') && "+badge+"?.matches('.warn')")

	addInbox("shipping", 10)
	addInbox("warehouse_replenishment_projection_for_northern_europe_v2", 60)
	if err := stream.Purge(t.Context(), jetstream.WithPurgeSequence(30)); err != nil {
		t.Fatal(err)
	}
	b.await(time.Minute, "document.title.startsWith('✖ 3 consumers are in trouble') && "+badge+"?.textContent === '3 in trouble'")

	const fits = "[...document.querySelectorAll('html, nav, main > div, td')].every((e) => e.scrollWidth <= e.clientWidth)"
	for _, pixels := range []int64{390, 800, 1440} {
		do(b, chromedp.EmulateViewport(pixels, 1400))
		b.open("Overview")
		b.await(timeout, "document.querySelector('.verdict.bad')?.innerText.includes('shipping: ') && "+fits)
		b.screenshot(fmt.Sprint("trouble-overview-", pixels))
		do(b, chromedp.Click(".verdict a"))
		b.await(timeout, shows("customer 17 has no address")+" && "+fits)
		b.screenshot(fmt.Sprint("trouble-consumers-", pixels))
	}
	b.await(timeout, "document.querySelectorAll('.problem:has(.advice):has(code)').length === 3")
}
