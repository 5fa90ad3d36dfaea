package acceptance_test

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// TestHTTPEndpointsExposeNoRowValues: anyone who can reach the port can read them. Only the event type is shown, as a label of the
// metrics.
func TestHTTPEndpointsExposeNoRowValues(t *testing.T) {
	const secret = "alice@example.com"
	s := newSystem(t, testkit.Binary(t))
	if _, err := migrations.Up(t.Context(), s.url, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, s.url, "ALTER TABLE outbox ADD COLUMN headers jsonb")
	s.config = strings.Replace(s.config, "stream: OUTBOX}", "stream: OUTBOX, columns: {headers: headers}}", 1)
	s.grant(t, nil)
	p := s.start(t)
	insert := "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers) "
	testkit.Exec(t, s.url, insert+`VALUES ($1, $1, 'refused', to_jsonb($1::text), '{"Nats-Rollup": "all"}')`, secret)
	testkit.Eventually(t, 30*time.Second, func() bool { return p.Metric(t, "tidegate_parked_rows") == 1 }, "a row is parked")
	// The metric rises before NATS has stored the parked row. A server that stops between the two would hold up the parking, not the next rows.
	written := testkit.Value[string](t, s.url, "SELECT pg_logical_emit_message(true, 'test', '')::text")
	testkit.Eventually(t, 30*time.Second, func() bool {
		return testkit.Value[bool](t, s.url, "SELECT bool_and(confirmed_flush_lsn >= $1::text::pg_lsn) FROM pg_replication_slots", written)
	}, "the parked row is confirmed")
	s.nats.Signal(t, syscall.SIGSTOP)
	defer s.nats.Signal(t, syscall.SIGCONT)
	testkit.Exec(t, s.url, insert+`SELECT $1, 'hot ' || $1, 'placed', to_jsonb($1::text), '{}' FROM generate_series(1, 100)`, secret)
	var status string
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("the last /status: %s", status)
		}
	})
	testkit.Eventually(t, 30*time.Second, func() bool {
		_, status = p.Get(t, "/status")
		return strings.Contains(status, `"hottest_rows":100`)
	}, "the rows wait behind one aggregate")
	for _, path := range []string{"/status", "/readyz", "/metrics", "/livez"} {
		if _, text := p.Get(t, path); strings.Contains(text, secret) {
			t.Errorf("%s shows a value of a row:\n%s", path, text)
		}
	}
}
