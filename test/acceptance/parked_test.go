package acceptance_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Rows with a forbidden header are parked. One is discarded, and one is published after the mapping was corrected. The commands
// need no NATS permissions beyond those of the bridge.
func TestOperatorResolvesParkedRows(t *testing.T) {
	s := newSystem(t, testkit.Binary(t))
	testkit.Exec(t, s.url, "ALTER TABLE outbox ADD COLUMN headers jsonb")
	unmapped := strings.Replace(s.config, "stream: OUTBOX}", `stream: OUTBOX, columns: {headers: ""}}`, 1)
	if unmapped == s.config {
		t.Fatal("the configuration is not what this test changes")
	}
	s.grant(t, nil)
	bridge := s.start(t)
	insert := "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, headers) VALUES "
	testkit.Exec(t, s.url, insert+`('order', '1', 'a', '{}', '{"Nats-Rollup": "all"}'), ('order', '1', 'b', '{}', NULL), ('order', '2', 'a', '{}', '{"Nats-Rollup": "all"}'),
		('order', '2', 'b', '{}', NULL), ('order', '3', 'a', '{}', NULL)`)
	command := func(want int, contains string, args ...string) {
		t.Helper()
		code, out := s.bin.Run(t, 60*time.Second, testkit.Call{Args: append([]string{"parked"}, args...), Config: s.config})
		if code != want || !strings.Contains(out, contains) {
			t.Fatalf("parked %v: code %d, want %d with %q:\n%s", args, code, want, contains, out)
		}
	}
	testkit.Eventually(t, 30*time.Second, func() bool { return s.messages(t) == 1 }, "order 3 is published")
	command(0, "order/2", "list", "--state", "waiting")
	explain := func(want int, contains, id string) {
		t.Helper()
		code, out := s.bin.Run(t, 60*time.Second, testkit.Call{Args: []string{"explain", id}, Config: s.config})
		if code != want || !strings.Contains(out, contains) {
			t.Fatalf("explain %s: code %d, want %d with %q:\n%s", id, code, want, contains, out)
		}
	}
	explain(0, "\"Nats-Rollup\" is not allowed", testkit.Value[string](t, s.url, "SELECT id::text FROM outbox WHERE aggregate_id = '1' AND event_type = 'a'"))
	explain(0, "sequence 1", testkit.Value[string](t, s.url, "SELECT 'public.outbox:' || id FROM outbox WHERE aggregate_id = '3'"))
	explain(3, "is neither in public.outbox, nor in stream OUTBOX, nor among the parked rows", "00000000-0000-0000-0000-000000000000")
	command(3, "\"Nats-Rollup\" is not allowed", "retry", "--aggregate", "order/1")
	command(3, "waits behind parked row", "retry", testkit.Value[string](t, s.url, "SELECT 'public.outbox:' || id FROM outbox WHERE aggregate_id = '1' AND event_type = 'b'"))
	if _, out := s.bin.Run(t, 60*time.Second, testkit.Call{Args: []string{"replay", "--redeliver", "--all", "--dry-run"}, Config: s.config}); !strings.Contains(out, "Left out 4 rows") {
		t.Errorf("a redelivery copies rows that may yet be discarded:\n%s", out)
	}
	command(0, "Discarded 1 row", "discard", "--aggregate", "order/2", "--yes")
	testkit.Eventually(t, 30*time.Second, func() bool { return s.messages(t) == 2 }, "the row behind the discarded one is published")
	stop(t, bridge)

	s.config = unmapped
	command(0, "Asked to retry 1 row", "retry", "--aggregate", "order/1", "--timeout", "0")
	bridge = s.start(t)
	testkit.Eventually(t, 30*time.Second, func() bool { return s.messages(t) == 4 }, "the next bridge carries out the request")
	command(0, "No row is parked", "list")
	stop(t, bridge)
	if report := s.compare(t); report.Missing != 1 || report.Duplicate != 0 || report.OutOfOrder != 0 {
		t.Errorf("not only the discarded row is missing: %v", report)
	}

	bridge = s.start(t)
	code, out := s.bin.Run(t, 60*time.Second, testkit.Call{Args: []string{"replay", "--redeliver", "--all", "--unordered"}, Config: s.config})
	if code != 0 || !strings.Contains(out, "Left out 1 row") || s.messages(t) != 8 {
		t.Errorf("a redelivery does not leave out the discarded row: code %d, %d messages:\n%s", code, s.messages(t), out)
	}
	stop(t, bridge)
}
