package maintain_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestOnlyPublishedOldRowsAreDeleted(t *testing.T) {
	t.Parallel()
	s := newScene(t, env.Options{})
	m := maintainer(t, s)
	bridge := s.Start(t)
	testkit.Exec(t, s.URL, insertOld, 350)
	testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('young', '1', 'made')")

	// A row that is too large for NATS is parked, and the next row of its aggregate waits.
	const large = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at) VALUES ('parked', '1', 'made', to_jsonb(repeat('x', $1::int)), now() - '3 days'::interval)"
	testkit.Exec(t, s.URL, large, 1_100_000)
	testkit.Exec(t, s.URL, large, 1)
	s.AwaitConfirmed(t, time.Minute)

	// An open transaction has old rows, one of them in a subtransaction.
	long, err := testkit.Connect(t, s.URL).Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, sql := range []string{strings.Replace(insertOld, "$1", "5", 1), "SAVEPOINT a", strings.Replace(insertOld, "$1", "5", 1), "RELEASE a"} {
		if _, err := long.Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}

	m.DryRun = true
	if r := run(t, m); r.Deleted != 350 || rowCount(t, s) != 353 {
		t.Errorf("a dry run would delete %d rows of 350, and leaves %d of 353", r.Deleted, rowCount(t, s))
	}
	m.DryRun = false
	m.Progress = func(task string, _ int64) {
		if strings.HasPrefix(task, "deleting") && bridge.Running() { // after the first of several pages
			bridge.Kill(t)
			if err := long.Commit(t.Context()); err != nil {
				t.Error(err)
			}
		}
	}
	if r := run(t, m); r.Deleted != 350 || rowCount(t, s) != 13 || r.Bytes == 0 || r.IndexBytes == 0 {
		t.Errorf("deleted %d rows of 350, left %d of 13: %+v", r.Deleted, rowCount(t, s), r)
	}
	wantDeletedRowsStored(t, s)

	// With the bridge stopped, maintain cannot find out whether new rows are published.
	testkit.Exec(t, s.URL, insertOld, 1)
	m.Timeout = 300 * time.Millisecond
	_, err = m.Run(t.Context())
	if exitcode.Code(err) != exitcode.Found || !strings.Contains(err.Error(), "wait for slot tidegate") || rowCount(t, s) != 14 {
		t.Errorf("without a bridge: %v, %d rows left of 14", err, rowCount(t, s))
	}

	m.Timeout = testkit.Patience(30 * time.Second)
	s.Start(t)
	if r := run(t, m); r.Deleted != 11 {
		t.Errorf("deleted %d rows of 11, 10 of them of the long transaction", r.Deleted)
	}
	env.RequestParked(t, s.NATS.URL(), env.Source, parking.Discard, func(*parking.Row) bool { return true })
	if r := run(t, m); r.Deleted != 2 || rowCount(t, s) != 1 {
		t.Errorf("deleted %d rows of 2 after they were discarded, left %d of 1", r.Deleted, rowCount(t, s))
	}

	// Messages of deleted rows are neither missing nor extra.
	code, out := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"verify"}, Config: s.Config})
	if code != 0 {
		t.Errorf("verify exits with %d:\n%s", code, out)
	}

	periodic := s.Program.Start(t, testkit.Call{Args: []string{"maintain", "--every", "1s"}, Config: s.Config, Env: map[string]string{"TIDEGATE_POSTGRES_URL": roleURL(s)}})
	testkit.Exec(t, s.URL, insertOld, 10)
	testkit.Eventually(t, time.Minute, func() bool { return rowCount(t, s) == 1 }, "the old rows are deleted periodically")
	periodic.WaitReady(t, 10*time.Second)
	testkit.Eventually(t, 10*time.Second, func() bool { return periodic.Metric(t, "tidegate_maintain_deleted_rows_total") == 10 }, "the metric counts them")
	env.Stop(t, periodic)

	testkit.Exec(t, s.URL, insertOld, 10)
	s.AwaitConfirmed(t, time.Minute)

	// The bridge was not restarted since an outbox was added, and has published none of its rows.
	testkit.Exec(t, s.URL, fmt.Sprintf("CREATE TABLE added (LIKE outbox INCLUDING ALL); GRANT SELECT, DELETE ON added TO %q", s.Role.Name+"_maintain"))
	added := newMaintainer(t, strings.Replace(s.Config, "outboxes: [", "outboxes: [{table: public.added, kind: event, stream: OUTBOX}, ", 1), roleURL(s))
	_, err = added.Run(t.Context())
	if exitcode.Code(err) != exitcode.Found || !strings.Contains(err.Error(), "the bridge does not publish public.added") || rowCount(t, s) != 11 {
		t.Errorf("with an outbox that the running bridge does not publish: %v, %d rows left of 11", err, rowCount(t, s))
	}

	s.NATS.Kill9(t)
	_, err = m.Run(t.Context())
	if exitcode.Code(err) != exitcode.NATS || !strings.HasPrefix(err.Error(), "no row is deleted: ") || rowCount(t, s) != 11 {
		t.Errorf("without NATS: %v, %d rows left of 11", err, rowCount(t, s))
	}
}

func TestRowsOfADistributedOutboxAreKept(t *testing.T) {
	t.Parallel()
	s := newScene(t, env.Options{})
	testkit.Exec(t, s.URL, insertOld, 3)
	testkit.Exec(t, s.URL, testkit.CitusCatalog+"INSERT INTO pg_dist_partition VALUES ('outbox')")
	if r := run(t, maintainer(t, s)); r.Deleted != 0 || !strings.Contains(r.Kept, "Citus") {
		t.Errorf("deleted %d rows: %q", r.Deleted, r.Kept)
	}
}
