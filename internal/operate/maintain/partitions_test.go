package maintain_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// maintainedAMonthAgo creates the partitions that an outbox has if it was created 30 days ago and not maintained since.
const maintainedAMonthAgo = `
DO $$
DECLARE
	part regclass;
	day date;
BEGIN
	FOR part IN SELECT inhrelid::regclass FROM pg_inherits WHERE inhparent = 'outbox'::regclass AND inhrelid <> 'outbox_default'::regclass LOOP
		EXECUTE 'DROP TABLE ' || part;
	END LOOP;
	FOR day IN SELECT (now() AT TIME ZONE 'UTC')::date - 30 + n FROM generate_series(0, 14) n LOOP
		EXECUTE format('CREATE TABLE outbox_p%s PARTITION OF outbox FOR VALUES FROM (%L) TO (%L) WITH (autovacuum_vacuum_threshold = 5000)',
			to_char(day, 'YYYYMMDD'), day::timestamp AT TIME ZONE 'UTC', (day + 1)::timestamp AT TIME ZONE 'UTC');
	END LOOP;
END $$;`

func TestPartitionsCatchUpAfterAMonthWithoutMaintenance(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := newScene(t, env.Options{Migrations: migrations.Options{Partition: migrations.Daily}, Setup: maintainedAMonthAgo})
	bridge := s.Start(t)
	m := maintainer(t, s)
	m.DryRun = true
	planned, _ := m.Run(t.Context()) // the bridge may still be starting, which only prevents deletions
	m.DryRun = false
	_, err := m.Run(t.Context())
	if denied := planned[0].Denied; denied != exitcode.Hint(err) {
		t.Errorf("the dry run advises %q, and the real run %q", denied, exitcode.Hint(err))
	}
	_, grant, found := strings.Cut(exitcode.Hint(err), "administers the owner run: ")
	if !found {
		t.Fatalf("without the privileges of the owner: %v", err)
	}
	testkit.Exec(t, s.URL, grant)
	testkit.Exec(t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at)
		SELECT 'old', g % 50, 'made', now() - '20 days'::interval - g * '5 minutes'::interval FROM generate_series(1, 2000) g`)
	testkit.Exec(t, s.URL, insertOld, 500) // there is no partition for them
	stop := writers(t, s.URL)

	r := run(t, m)
	if len(r.Created) != 14 || *r.Ahead != 14 || len(r.Dropped) != 15 || r.Deleted != 500 {
		t.Errorf("created %v, ahead %d, dropped %v, deleted %d rows", r.Created, *r.Ahead, r.Dropped, r.Deleted)
	}
	if r := run(t, m); len(r.Created)+len(r.Dropped) != 0 || r.Deleted != 0 {
		t.Errorf("the second run: %+v", r)
	}
	testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at) VALUES ('tomorrow', '1', 'made', now() + '1 day'::interval)")
	events, slowest, failed := stop()
	if len(failed) > 0 || events == 0 {
		t.Errorf("of %d events %d failed: %v", events, len(failed), failed)
	}
	t.Logf("%d events were written meanwhile, the slowest in %v", events, slowest.Round(time.Millisecond))
	if n := testkit.Value[int](t, s.URL, "SELECT count(*)::int FROM ONLY outbox_default WHERE created_at > now()"); n != 0 {
		t.Error("tomorrow's row is in the default partition")
	}
	testkit.AllStored(t, time.Minute, s.URL, s.NATS, env.Stream, s.Table)
	s.AwaitConfirmed(t, time.Minute)
	wantDeletedRowsStored(t, s)

	// New and dropped partitions are not drift for the running bridge or after a restart, and verify finds no fault.
	env.Stop(t, bridge)
	s.Start(t)
	if code, out := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"verify"}, Config: s.Config}); code != 0 {
		t.Errorf("verify exits with %d:\n%s", code, out)
	}
}
