package examples_test

import (
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// BenchmarkTypeScript applies a backlog of new orders with consumer.ts, and with endpoint.ts through tidegate deliver. The rate is that between the
// first and the last event, by the database's clock.
//
//	go test ./examples -run '^$' -bench TypeScript -benchtime 5000x
func BenchmarkTypeScript(b *testing.B) {
	installTypeScript(b)
	env := func(url, natsURL string) []string {
		return []string{"DATABASE_URL=" + url, "NATS_URL=" + natsURL, "INBOX_TOKEN=" + httpToken}
	}
	consumer := func(args ...string) func(b *testing.B, url, natsURL string) {
		return func(b *testing.B, url, natsURL string) {
			testkit.Command(b, env(url, natsURL), "node", append([]string{absolute(b, "typescript/consumer.ts")}, args...)...)
		}
	}
	for _, way := range []struct {
		name  string
		start func(b *testing.B, url, natsURL string)
	}{
		{"consumer", consumer()},
		{"consumer-4-partitions", consumer("4")},
		{"http", func(b *testing.B, url, natsURL string) {
			_, port := startEndpoint(b, absolute(b, "typescript/endpoint.ts"), env(url, natsURL), "0")
			startDeliver(b, url, natsURL, port)
		}},
	} {
		b.Run(way.name, func(b *testing.B) {
			url, server := testkit.SharedPostgres(b).PlainDatabase(b), testkit.NATS(b)
			testkit.Exec(b, url, readText(b, "tables.sql"))
			server.Stream(b, jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}})
			js := server.JetStream(b)
			events := b.N + 1
			for i := range events {
				_, err := js.PublishMsg(b.Context(), &nats.Msg{Subject: fmt.Sprint("outbox.shop_order.", i%4), Data: []byte(`{"cents": 100}`), Header: nats.Header{
					"Nats-Msg-Id": {fmt.Sprint("app/public.outbox/", i)}, "Tidegate-Event-Type": {"OrderPlaced"}, "Tidegate-Aggregate-Id": {fmt.Sprint(i)},
				}})
				if err != nil {
					b.Fatal(err)
				}
			}
			way.start(b, url, server.URL())
			testkit.Drain(b, workTimeout, func() int { return events - testkit.Value[int](b, url, "SELECT count(*) FROM shop.parcels") }, "the orders are packed")
			seconds := testkit.Value[float64](b, url, "SELECT extract(epoch FROM max(at) - min(at))::float8 FROM shop.processed")
			b.ReportMetric(float64(b.N)/seconds, "events/s")
			b.ReportMetric(0, "ns/op")
		})
	}
}
