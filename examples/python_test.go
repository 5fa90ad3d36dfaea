package examples_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// deliver passes headers to shipping.py in the given order. It prints each failure, and goes on. For null, it has the server end the connection.
const deliver = `
import asyncio, json, os, sys, psycopg
from shipping import Shipping

async def main():
    url = os.environ["DATABASE_URL"]
    shipping = Shipping(url)
    for headers in json.loads(sys.argv[1]):
        if headers is None:
            with psycopg.connect(url) as db:
                db.execute("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name = 'shipping' AND pid <> pg_backend_pid()")
            continue
        try:
            await shipping.once(headers)
        except Exception as error:
            print("not applied:", error)
    await shipping.close()

asyncio.run(main())`

// The events are those that the bridge has published for the Python producer.
func TestPythonAppliesEachEventOnce(t *testing.T) {
	url, server, _ := startShop(t)
	env := []string{"DATABASE_URL=" + url, "PYTHONPATH=" + absolute(t, "python"), "PGAPPNAME=shipping"}
	python := func(args ...string) string {
		t.Helper()
		p := testkit.Command(t, env, "/usr/bin/python3", append([]string{"-B"}, args...)...)
		if code := p.Wait(t, workTimeout); code != 0 {
			t.Fatalf("python3 ended with %d: %s", code, p.Log())
		}
		return p.Log()
	}
	python(absolute(t, "python/producer.py"), "5") // 5 orders, of which 4 are paid
	stream, err := server.JetStream(t).Stream(t.Context(), "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	var events []map[string]string
	var payment map[string]string
	testkit.Eventually(t, workTimeout, func() bool {
		if m, err := stream.GetMsg(t.Context(), uint64(len(events)+1)); err == nil {
			headers := map[string]string{}
			for name := range m.Header {
				headers[name] = m.Header.Get(name)
			}
			if headers["Tidegate-Event-Type"] == "OrderPaid" {
				payment = headers
			}
			events = append(events, headers)
		}
		return len(events) == 9
	}, "9 events are stored")

	// A payment fails before its order, and must not count as applied. The next connection is lost, and every event comes three times.
	deliveries := []map[string]string{payment, events[0], nil}
	for _, e := range events {
		deliveries = append(deliveries, e, e, e)
	}
	list, err := json.Marshal(deliveries)
	if err != nil {
		t.Fatal(err)
	}
	if out := python("-c", deliver, string(list)); strings.Count(out, "not applied:") != 2 || strings.Count(out, "has no parcel") != 1 {
		t.Errorf("want failures of the early payment and of the lost connection: %s", out)
	}
	if n := testkit.Value[int](t, url, rightParcels); n != 5 {
		t.Errorf("%d of 5 parcels are right", n)
	}
}
