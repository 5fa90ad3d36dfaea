package recipes_test

import (
	"context"
	"encoding/json"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

// startRelay publishes as many custom relays do: it reads rows that are not marked, publishes one after the other, and marks them.
// The returned function lets it finish its batch.
func startRelay(t *testing.T, url string, js jetstream.JetStream) (stop func()) {
	t.Helper()
	conn := testkit.Connect(t, url)
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		var err error
		for err == nil && ctx.Err() == nil {
			err = relayBatch(context.WithoutCancel(ctx), conn, js)
		}
		ended <- err
	}()
	return func() {
		t.Helper()
		cancel()
		if err := <-ended; err != nil {
			t.Fatalf("relay: %v", err)
		}
	}
}

func relayBatch(ctx context.Context, conn *pgx.Conn, js jetstream.JetStream) error {
	type row struct {
		ID            int64
		AggregateType string
		Payload       []byte
	}
	rows, err := conn.Query(ctx, "SELECT id, aggregate_type, payload::text::bytea FROM outbox WHERE published_at IS NULL ORDER BY id LIMIT 100")
	if err != nil {
		return err
	}
	batch, err := pgx.CollectRows(rows, pgx.RowToStructByPos[row])
	if err != nil {
		return err
	}
	for _, r := range batch {
		if _, err := js.Publish(ctx, "events."+r.AggregateType, r.Payload); err != nil {
			return err
		}
		if _, err := conn.Exec(ctx, "UPDATE outbox SET published_at = now() WHERE id = $1", r.ID); err != nil {
			return err
		}
	}
	return nil
}

const relayTables = `
CREATE TABLE outbox (id bigserial PRIMARY KEY, aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL,
	payload jsonb, created_at timestamptz NOT NULL DEFAULT now(), published_at timestamptz);
CREATE TABLE orders (id int PRIMARY KEY, version int NOT NULL);`

// The steps of "Take over" in docs/your-outbox.md, under continuous writes.
func TestCutoverFromACustomRelayNeitherLosesNorDuplicatesEvents(t *testing.T) {
	testkit.Long(t)
	tidegate, page := testkit.Binary(t), readPage(t, "docs/your-outbox.md")
	pg, server := testkit.Postgres(t), testkit.NATS(t)
	url := pg.PlainDatabase(t)
	js := server.JetStream(t)
	server.Stream(t, jetstream.StreamConfig{Name: "EVENTS", Subjects: []string{"events.*"}})
	testkit.Exec(t, url, relayTables)
	w := startWriters(t, url, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		VALUES ('order', $1::int::text, 'changed', jsonb_build_object('id', $1::int, 'version', $2::int))`)
	stop := startRelay(t, url, js)
	w.awaitMore(t, 200)

	role := leastprivilege.New(t, pg, url)
	config := page.config(t, "1. Prepare", role.URL, server.URL())
	role.Grant(t, config, nil)
	if code, out := tidegate.Run(t, time.Minute, testkit.Call{Args: []string{"doctor"}, Config: config}); code != 0 {
		t.Errorf("doctor ended with %d: %s", code, out)
	}
	stop()
	w.awaitMore(t, 200)
	bridge := tidegate.Start(t, testkit.Call{Args: []string{"run"}, Config: config})
	bridge.WaitLog(t, time.Minute, `"msg":"streaming"`)
	w.awaitMore(t, 100)
	w.stop(t)

	version, byTidegate := map[int]int{}, 0
	events := testkit.Value[int](t, url, "SELECT sum(version)::int FROM orders") // each change has one
	for i, m := range messages(t, js, "EVENTS", events) {
		var order struct{ ID, Version int }
		if err := json.Unmarshal(m.Data(), &order); err != nil {
			t.Fatal(err)
		}
		if order.Version != version[order.ID]+1 {
			t.Errorf("message %d: version %d of order %d comes after %d", i+1, order.Version, order.ID, version[order.ID])
		}
		version[order.ID] = order.Version
		if m.Headers().Get("Tidegate-Id") != "" {
			byTidegate++
		}
	}
	if byTidegate < 100 || byTidegate == events {
		t.Errorf("tidegate has published %d of %d events", byTidegate, events)
	}
}
