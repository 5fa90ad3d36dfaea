package console_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestFailingConsumerIsToldFromTheBridge(t *testing.T) {
	testkit.Long(t)
	s := newSystem(t)
	application := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Tidegate-Event-Type") == "OrderPlaced" {
			http.Error(w, "customer 17 has no address", http.StatusUnprocessableEntity)
		}
	}))
	t.Cleanup(application.Close)
	deliver := func(name, database string) {
		testkit.PlainBinary(t).Start(t, testkit.Call{Args: []string{
			"deliver", name, "--to", application.URL, "--inbox-url", database, "--nats-url", s.nats.URL(), "--create-tables",
		}}).WaitReady(t, time.Minute)
	}
	deliver("shipping", s.url)
	for _, kind := range []string{"OrderPlaced", "OrderPaid", "OrderPacked"} {
		s.insertOrder(t, "1", kind, "{}")
	}

	b := openBrowser(t, s.address)
	b.open("Consumers")
	b.await(time.Minute, allOf(matches(`shipping\s+deliver\s+OUTBOX\s+running\s+2\s+[\d.]+ s\s+–\s+1 \(2 waiting\)`), "!"+shows("--inbox-url")))
	deliver("billing", testkit.SharedPostgres(t).PlainDatabase(t))
	b.await(time.Minute, allOf(matches(`billing\s+–\s+OUTBOX\s+reading(\s+–){4}`), shows("start the console with --inbox-url")))

	for _, pixels := range []int64{1280, 390} {
		do(b, chromedp.EmulateViewport(pixels, 900))
		for view, condition := range map[string]string{
			"Overview":  allOf(shows("0 parked by the bridge"), shows("2 behind"), shows("1 failing")),
			"Parked":    allOf(shows("No row is parked by the bridge"), shows("1 published event is parked by shipping")),
			"Consumers": shows("seen only in NATS: billing"),
		} {
			b.open(view)
			b.await(timeout, condition)
			b.screenshot(fmt.Sprint("failing-", view, "-", pixels))
		}
	}
}
