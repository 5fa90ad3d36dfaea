package poller_test

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Every worker is in a statement that does not end, so only the stand-in can answer.
func TestAnOwnerAnswersWhileAllWorkersAreHeldUp(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	testkit.Exec(t, e.URL, `CREATE FUNCTION wait() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0 AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(7); RETURN NULL; END';
		CREATE TRIGGER wait AFTER UPDATE ON outbox EXECUTE FUNCTION wait();
		INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', n, '1' FROM generate_series(1, 200) n`)
	commit := e.hold("SELECT pg_advisory_xact_lock(7)")
	defer commit()
	b := e.start(pollConfig)
	const waiting = "SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'"
	testkit.Eventually(t, time.Minute, func() bool { return testkit.Value[int](t, e.URL, waiting) == 3 }, "all workers wait")

	newcomer := owner.Poller{Source: "staging", Tables: []owner.Polled{{Table: "public.outbox", Only: "map[]", Mark: "published_at"}}}
	peers, err := newcomer.Ask(t.Context(), testkit.Connect(t, e.URL), 8*time.Second)
	if err != nil || len(peers) != 1 || peers[0].Source != "app" || !peers[0].SameRows || b.log.has("session failed") {
		t.Errorf("the newcomer finds %v: %v", peers, err)
	}
}
