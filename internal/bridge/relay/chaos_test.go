package relay_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// faults are the failures that the test causes, one after another.
var faults = []struct {
	name string
	do   func(t *testing.T, pg *testkit.PG, url string, nats *testkit.NATSServer)
}{
	{"walsender terminated", func(t *testing.T, _ *testkit.PG, url string, _ *testkit.NATSServer) {
		testkit.Exec(t, url, "SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE active_pid IS NOT NULL")
	}},
	{"every connection of the bridge terminated", func(t *testing.T, _ *testkit.PG, url string, _ *testkit.NATSServer) {
		testkit.Exec(t, url, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name LIKE 'tidegate%'")
	}},
	{"NATS killed", func(t *testing.T, _ *testkit.PG, _ string, nats *testkit.NATSServer) {
		nats.Kill9(t)
		nats.Start(t)
	}},
	{"NATS hangs for a moment", func(t *testing.T, _ *testkit.PG, _ string, nats *testkit.NATSServer) {
		nats.Signal(t, syscall.SIGSTOP)
		timer := time.NewTimer(time.Second)
		<-timer.C
		nats.Signal(t, syscall.SIGCONT)
	}},
	{"PostgreSQL restarted", func(t *testing.T, pg *testkit.PG, _ string, _ *testkit.NATSServer) { pg.Restart(t, testkit.Fast) }},
	{"PostgreSQL crashed", func(t *testing.T, pg *testkit.PG, _ string, _ *testkit.NATSServer) { pg.Restart(t, testkit.Immediate) }},
	{"PostgreSQL restarted while NATS is down", func(t *testing.T, pg *testkit.PG, _ string, nats *testkit.NATSServer) {
		nats.Kill9(t)
		pg.Restart(t, testkit.Fast)
		nats.Start(t)
	}},
}

func TestFaultsLoseDuplicateOrReorderNothing(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	pg := testkit.Postgres(t)
	url := pg.PlainDatabase(t)
	nats := inprocess.LeastPrivilegeNATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	cfg := inprocess.LeastPrivilegeConfig(t, pg, url, nats, inprocess.Config)
	b := inprocess.Start(t, cfg)
	js := nats.JetStream(t)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Slots(t, url, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "the slot is active")
	end := inprocess.InsertConcurrently(t, url)
	progress := func() {
		stored := inprocess.Messages(t, js, "OUTBOX")
		testkit.Eventually(t, 30*time.Second, func() bool { return inprocess.Messages(t, js, "OUTBOX") > stored+50 }, "more rows are stored")
	}
	progress()
	for _, fault := range faults {
		t.Log(fault.name)
		fault.do(t, pg, url, nats)
		progress()
	}
	end()
	t.Log(testkit.AllStored(t, 30*time.Second, url, nats, "OUTBOX", audit.Outbox("app")))
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}
