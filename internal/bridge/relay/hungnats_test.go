package relay_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// bridgeWithHungNATS returns a bridge whose NATS server is suspended. The pending messages exceed the socket buffers, so a write blocks.
func bridgeWithHungNATS(t *testing.T, pg *testkit.PG) (*inprocess.Bridge, *testkit.NATSServer) {
	t.Helper()
	url := pg.PlainDatabase(t)
	nats := inprocess.LeastPrivilegeNATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	b := inprocess.Start(t, inprocess.LeastPrivilegeConfig(t, pg, url, nats, inprocess.Config))
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Slots(t, url, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "the slot is active")
	testkit.Exec(t, url, inprocess.InsertRow)
	js := nats.JetStream(t)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, js, "OUTBOX") == 1 }, "the row is stored")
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

// It bounds elapsed time, so it does not run beside other tests of the package.
func TestHungNATSDoesNotDelayAPostgreSQLShutdown(t *testing.T) {
	testkit.RealClock(t, "timeouts of NATS")
	pg := testkit.Postgres(t)
	b, nats := bridgeWithHungNATS(t, pg)
	if took := pg.Stop(t, testkit.Fast); took > 4*time.Second {
		t.Errorf("the shutdown took %s", took)
	}
	nats.Signal(t, syscall.SIGCONT)
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}

func TestBridgeStopsWhileNATSHangs(t *testing.T) {
	testkit.RealClock(t, "timeouts of NATS")
	b, _ := bridgeWithHungNATS(t, testkit.SharedPostgres(t))
	if err := b.End(t); err != nil { // it waits for 20 s, because supervisors often kill a process after 30 s
		t.Fatal(err)
	}
}
