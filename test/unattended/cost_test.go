package unattended_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestStatusNamesWhatMakesPollingCostly(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Mode: env.Mark, Setup: "ALTER TABLE outbox SET (fillfactor = 10)"})
	s.Config += "\nmonitor: {interval: 1s}\n"
	bridge := s.Start(t)
	awaitStatus := func(text string, args ...string) {
		t.Helper()
		testkit.Eventually(t, time.Minute, func() bool {
			call := testkit.Call{Args: append([]string{"status", "--bridge", strings.TrimPrefix(bridge.URL(""), "http://")}, args...), Config: s.Config}
			_, out := s.Program.Run(t, time.Minute, call)
			return strings.Contains(strings.Join(strings.Fields(out), " "), text)
		}, "status says %s", text)
	}
	report := testkit.Connect(t, s.URL)
	if _, err := report.Exec(t.Context(), "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1"); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, published_at) SELECT 'a', n, 'b', now() FROM generate_series(1, 20000) n;
		DELETE FROM outbox WHERE seq > 5000`)
	awaitStatus(fmt.Sprint("slowed by the transaction of pid ", report.PgConn().PID()))

	testkit.Exec(t, s.URL, "DROP INDEX outbox_unpublished_idx")
	awaitStatus("no index of unpublished rows")
	awaitStatus(`"rows": null, "more": false, "oldest_age_seconds": 0,`, "--json")
	testkit.Exec(t, s.URL, "CREATE INDEX ON outbox (created_at) WHERE published_at IS NULL")
	awaitStatus("unpublished 0 rows")
}
