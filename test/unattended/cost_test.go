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

func TestPlannerSettingsReachNeitherTriggersNorOtherClients(t *testing.T) {
	t.Parallel()
	const settings = "concat_ws(' ', current_setting('enable_sort'), current_setting('enable_bitmapscan'), current_setting('constraint_exclusion'))"
	s := env.New(t, env.Options{Mode: env.Mark, Setup: `CREATE TABLE seen (settings text); CREATE INDEX ON outbox (seq) WHERE published_at IS NOT NULL;
		CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $$ BEGIN INSERT INTO public.seen SELECT ` + settings + `; RETURN NEW; END $$;
		CREATE TRIGGER note BEFORE UPDATE ON outbox FOR EACH ROW EXECUTE FUNCTION note()`})
	pooler := testkit.PgBouncer(t, s.URL)
	bridge := s.Program.Start(t, testkit.Call{Args: []string{"run", "--postgres-url", pooler}, Config: s.Config})

	testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('a', '1', 'b')")
	testkit.Eventually(t, time.Minute, func() bool { return testkit.Value[int](t, s.URL, "SELECT count(*) FROM seen") > 0 }, "the row is marked")
	got := testkit.Column[string](t, pooler, "TABLE seen UNION SELECT "+settings)
	if len(got) != 1 || got[0] != "on on partition" {
		t.Errorf("the trigger and the pooler's next client have %q", got)
	}
	env.Stop(t, bridge)
}
