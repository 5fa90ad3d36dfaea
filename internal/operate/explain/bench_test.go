package explain_test

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

var explainedRows = flag.Int("explained-rows", 1_000_000, "rows and messages of BenchmarkExplainAggregate, a multiple of 10")

// BenchmarkExplainAggregate explains an order with ten events, which are spread over the table and the stream. The aggregate has no index.
func BenchmarkExplainAggregate(b *testing.B) {
	url, server := testkit.SharedPostgres(b).PlainDatabase(b), testkit.NATS(b)
	server.Stream(b, jetstream.StreamConfig{Name: env.Stream, Subjects: []string{"outbox.>"}, Duplicates: 100 * time.Millisecond})
	rows := *explainedRows
	orders := rows / 10
	js := server.JetStream(b)
	var publishing errgroup.Group
	publishing.Go(func() error { return publishOrders(b.Context(), js, rows, orders) })
	testkit.Exec(b, url, fmt.Sprintf(`CREATE TABLE outbox (id bigint, aggregate_type text, aggregate_id text, event_type text, payload jsonb, created_at timestamptz);
		INSERT INTO outbox SELECT n, 'order', n %% %d, 'Changed', jsonb_build_object('pad', repeat('x', 200)), to_timestamp(1) FROM generate_series(1, %d) AS n;
		ALTER TABLE outbox ADD PRIMARY KEY (id); ANALYZE outbox`, orders, rows))
	if err := publishing.Wait(); err != nil {
		b.Fatal(err)
	}
	file := filepath.Join(b.TempDir(), "tidegate.yaml")
	if err := os.WriteFile(file, []byte(testkit.ConfigText(b, env.Config, map[string]string{"PG": url, "NATS": server.URL()})), 0o600); err != nil {
		b.Fatal(err)
	}
	for _, subjects := range []struct{ name, template string }{{"default", ""}, {"other", "outbox.{aggregate_type}.{event_type}"}} {
		b.Run(subjects.name, func(b *testing.B) {
			cfg, _, err := config.Load(config.Options{File: file, Environ: []string{}})
			if err != nil {
				b.Fatal(err)
			}
			if subjects.template != "" {
				cfg.Outboxes[0].Subject = subjects.template
			}
			src, err := source.New(cfg, slog.New(slog.DiscardHandler))
			if err != nil {
				b.Fatal(err)
			}
			for b.Loop() {
				h, err := explain.Aggregate(b.Context(), src, "order/0", explain.DefaultBounds())
				if err != nil || len(h.Events) != 10 {
					b.Fatalf("%+v, %v", h, err)
				}
				if last := h.Events[9]; last.State != explain.StatePublished || !last.InTable {
					b.Fatalf("the last event is %s: %+v", last.State, h)
				}
				if first := h.Events[0]; subjects.template == "" && first.State != explain.StatePublished {
					b.Fatalf("the first event is %s: %+v", first.State, h)
				}
			}
		})
	}
}

// publishOrders stores the messages of the benchmark's rows. It waits only for every thousandth acknowledgement, which is quicker than a bridge.
func publishOrders(ctx context.Context, js jetstream.JetStream, rows, orders int) (err error) {
	body := make([]byte, 200)
	for n := 1; n <= rows && err == nil; n++ {
		order := strconv.Itoa(n % orders)
		m := &nats.Msg{Subject: "outbox.order." + order, Data: body, Header: nats.Header{
			event.HeaderMsgID: {"app/public.outbox/" + strconv.Itoa(n) + "@1000000"}, event.HeaderEventType: {"Changed"},
			event.HeaderAggregateType: {"order"}, event.HeaderAggregateID: {order},
		}}
		if n%1000 == 0 || n == rows {
			_, err = js.PublishMsg(ctx, m)
		} else {
			err = js.Conn().PublishMsg(m)
		}
	}
	return err
}
