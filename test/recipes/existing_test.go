package recipes_test

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const captureConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
streams: [{name: OUTBOX}]
outboxes: [{table: public.outbox, subject: "outbox.{aggregate_type}.{aggregate_id}"}]
nats: {url: "{{.NATS}}"}
`

// The steps for capture triggers in docs/tables.md, while an application writes that does not use the outbox.
func TestCapturedEventsReproduceTheTable(t *testing.T) {
	t.Parallel()
	tidegate, page := testkit.Binary(t), readPage(t, "docs/tables.md")
	pg, server := testkit.Postgres(t), testkit.NATS(t)
	url := pg.PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE orders (id int PRIMARY KEY, version int NOT NULL)")
	testkit.Exec(t, url, "INSERT INTO orders SELECT i, 1 FROM generate_series(2001, 4500) i") // never changed
	w := startWriters(t, url, "")
	w.awaitMore(t, 100)

	for command := range strings.Lines(page.block(t, "Capture triggers", "sh")) {
		args := strings.Fields(strings.ReplaceAll(command, `"$OWNER_URL"`, url))[1:]
		if code, out := tidegate.Run(t, time.Minute, testkit.Call{Args: args}); code != 0 {
			t.Fatalf("%s ended with %d: %s", command, code, out)
		}
	}
	bridge := tidegate.Start(t, testkit.Call{
		Args: []string{"run"}, Config: testkit.ConfigText(t, captureConfig, map[string]string{"PG": url, "NATS": server.URL()}),
		Env: map[string]string{"TIDEGATE_SLOT_SNAPSHOT": "publish"},
	})
	bridge.WaitLog(t, time.Minute, `"msg":"streaming"`)
	w.awaitMore(t, 100)
	page.run(t, url, "Capture triggers")
	w.awaitMore(t, 100)
	w.stop(t)

	table := map[int]int{}
	rows, err := testkit.Connect(t, url).Query(t.Context(), "SELECT id, version FROM orders")
	if err != nil {
		t.Fatal(err)
	}
	var id, version int
	if _, err := pgx.ForEachRow(rows, []any{&id, &version}, func() error { table[id] = version; return nil }); err != nil {
		t.Fatal(err)
	}
	state := map[int]int{}
	count := testkit.Value[int](t, url, "SELECT count(*) FROM outbox")
	for _, m := range messages(t, server.JetStream(t), "OUTBOX", count) {
		var order struct{ ID, Version int }
		if err := json.Unmarshal(m.Data(), &order); err != nil {
			t.Fatal(err)
		}
		if order.Version < state[order.ID] {
			t.Errorf("order %d goes back from version %d to %d", order.ID, state[order.ID], order.Version)
		}
		state[order.ID] = order.Version
	}
	if !maps.Equal(state, table) {
		t.Errorf("%d events result in %d orders that differ from the table's %d", count, len(state), len(table))
	}

	before := testkit.Value[int](t, url, "SELECT count(*) FROM outbox")
	page.run(t, url, "The application writes events")
	if after := testkit.Value[int](t, url, "SELECT count(*) FROM outbox"); after != before+1 {
		t.Errorf("the application's change has %d events, not one", after-before)
	}
}
