package versions_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const partedOutbox = `ALTER TABLE outbox RENAME TO former;
	CREATE TABLE outbox (id bigserial, aggregate_type text, aggregate_id text, event_type text, payload jsonb, created_at timestamptz NOT NULL DEFAULT now(),
		PRIMARY KEY (id, aggregate_type)) PARTITION BY LIST (aggregate_type);
	CREATE TABLE rest PARTITION OF outbox DEFAULT;
	CREATE TABLE written PARTITION OF outbox FOR VALUES IN ('written');
	CREATE TABLE cleaned PARTITION OF outbox FOR VALUES IN ('cleaned');`

// Before PostgreSQL 15, a walsender goes on sending a partition that it has met as the outbox's.
func TestOnlyRowsOfAnAttachedPartitionArePublished(t *testing.T) {
	testkit.RealClock(t, "the bridge reconnects")
	t.Parallel()
	s := env.New(t, env.Options{Setup: partedOutbox, Config: env.Config + "slot: {snapshot: publish}\n"})
	into := func(table, kind string) string {
		return "INSERT INTO " + table + " (aggregate_type, aggregate_id, event_type, payload) VALUES ('" + kind + "', '1', 'e', '{}');"
	}
	run := func(statements ...string) {
		for _, sql := range statements {
			testkit.Exec(t, s.URL, sql)
		}
	}
	// The last event shows that the bridge has read all before it.
	var want uint64
	wantMore := func(events uint64) {
		t.Helper()
		run(into("outbox", "last"))
		want += events + 1
		s.AwaitConfirmed(t, timeout)
		if got, _ := s.Stored(); got != want {
			t.Fatalf("%d events are stored, want %d", got, want)
		}
	}
	run(into("outbox", "cleaned"))
	bridge := s.Start(t)
	bridge.WaitLog(t, timeout, "initial copy complete")

	run(into("outbox", "written"), "ANALYZE written", into("outbox", "written"))
	wantMore(3)
	if strings.Contains(bridge.Log(), "reconnecting") {
		t.Error("the bridge reconnects although the partition is attached")
	}

	run("ALTER TABLE outbox DETACH PARTITION written", into("outbox", "a")+into("written", "written")+into("outbox", "a"), into("written", "written"))
	wantMore(2)

	run("DELETE FROM cleaned", "ALTER TABLE outbox DETACH PARTITION cleaned", into("cleaned", "cleaned"))
	wantMore(0)

	// Rows from before the DETACH are events, however late the bridge reads them.
	run("CREATE TABLE late PARTITION OF outbox FOR VALUES IN ('late')")
	env.Stop(t, bridge)
	run(into("outbox", "late"), "ANALYZE late", into("outbox", "late"), "ALTER TABLE outbox DETACH PARTITION late", into("late", "late"))
	s.Start(t)
	wantMore(2)
}
