package relay_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// bridgeWithHungNATS returns a bridge whose NATS server is suspended. The pending messages exceed the socket buffers, so a write blocks.
func bridgeWithHungNATS(t *testing.T, pg *testkit.PG) (*bridge, *testkit.NATSServer) {
	t.Helper()
	url := pg.Database(t)
	nats := leastPrivilegeNATS(t)
	testkit.Exec(t, url, outboxTable)
	b := start(t, leastPrivilegeConfig(t, pg, url, nats, eventConfig))
	testkit.Eventually(t, 20*time.Second, func() bool { return slots(t, url, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "the slot is active")
	testkit.Exec(t, url, insertRow)
	js := nats.JetStream(t)
	testkit.Eventually(t, 20*time.Second, func() bool { return messages(t, js, "OUTBOX") == 1 }, "the row is stored")
	nats.Signal(t, syscall.SIGSTOP)
	t.Cleanup(func() { nats.Signal(t, syscall.SIGCONT) })
	testkit.Exec(t, url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) "+
		"SELECT 'order', 'o'||i, 'placed', to_jsonb(repeat('x', 200000)) FROM generate_series(1, 250) i")
	testkit.Eventually(t, 20*time.Second, func() bool {
		return testkit.Value[bool](t, url, "SELECT coalesce(bool_or(sent_lsn - confirmed_flush_lsn > 1e5), false) "+
			"FROM pg_stat_replication r JOIN pg_replication_slots s ON s.active_pid = r.pid")
	}, "the rows are sent")
	return b, nats
}

func TestHungNATSDoesNotDelayAPostgreSQLShutdown(t *testing.T) {
	t.Parallel()
	pg := testkit.Postgres(t)
	b, nats := bridgeWithHungNATS(t, pg)
	if took := pg.Stop(t, testkit.Fast); took > 4*time.Second {
		t.Errorf("the shutdown took %s", took)
	}
	nats.Signal(t, syscall.SIGCONT)
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
}

func TestBridgeStopsWhileNATSHangs(t *testing.T) {
	b, _ := bridgeWithHungNATS(t, testkit.SharedPostgres(t))
	if err := b.end(t); err != nil { // it waits for 20 s, because supervisors often kill a process after 30 s
		t.Fatal(err)
	}
}
