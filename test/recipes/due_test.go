package recipes_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// The steps of "Events that are due later" in docs/producers.md, while rows fall due in the reverse order of their inserts.
func TestSecondTableHoldsEventsUntilTheyAreDue(t *testing.T) {
	t.Parallel()
	page, server, url := readPage(t, "docs/producers.md"), testkit.NATS(t), testkit.Postgres(t).PlainDatabase(t)
	if _, err := migrations.Up(t.Context(), url, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	testkit.Binary(t).Start(t, testkit.Call{
		Args: []string{"run"}, Config: testkit.ConfigText(t, captureConfig, map[string]string{"PG": url, "NATS": server.URL()}),
	}).WaitLog(t, time.Minute, `"msg":"streaming"`)
	page.run(t, url, "Create the table")
	page.run(t, url, "Write an event")
	const rows = 100
	testkit.Exec(t, url, `INSERT INTO outbox_later (aggregate_type, aggregate_id, event_type, due_at)
		SELECT 'order', '4711', n::text, now() + n * interval '10 ms' FROM generate_series($1::int - 1, 0, -1) n`, rows)
	dues := testkit.Column[time.Time](t, url, "SELECT due_at FROM outbox_later ORDER BY due_at")
	testkit.Eventually(t, time.Minute, func() bool {
		testkit.Exec(t, url, page.block(t, "Move the due events", "sql"))
		return testkit.Value[int](t, url, "SELECT count(*) FROM outbox_later") == 1
	}, "only the event of the page is left")
	for n, m := range messages(t, server.JetStream(t), "OUTBOX", rows) {
		meta, err := m.Metadata()
		if err != nil {
			t.Fatal(err)
		}
		if got := m.Headers().Get(event.HeaderEventType); got != strconv.Itoa(n) || meta.Timestamp.Before(dues[n]) {
			t.Errorf("message %d is event %s, stored at %s and due at %s", n, got, meta.Timestamp, dues[n])
		}
	}
}
