package console_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/console"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestConsoleShowsRequeuedRows(t *testing.T) {
	t.Parallel()
	db := testkit.Postgres(t).PlainDatabase(t)
	testkit.Exec(t, db, `CREATE TABLE outbox (id serial PRIMARY KEY, aggregate_type text, aggregate_id text, event_type text, payload jsonb, status text,
		created_at timestamptz NOT NULL DEFAULT now());
		INSERT INTO outbox VALUES (1, 'order', '1', 'made', '{}', 'FAILED')`)
	const settings = `
postgres: {url: "{{.postgres}}"}
nats: {url: "{{.nats}}"}
outboxes: [{table: public.outbox, published: {column: status, pending: NEW, done: SENT}}]`
	cfg := startBridge(t, settings, db)
	p := open(t, cfg, console.Options{}).watch(t)
	p.awaitHealthy(t)
	testkit.Exec(t, db, "UPDATE outbox SET status = 'NEW'")
	p.finding(t, "1 row of public.outbox is not published")
}
