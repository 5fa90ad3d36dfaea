package relay_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// insertConcurrently inserts rows from three connections until end is called, in transactions of one to eight rows. Some transactions
// are rolled back. A lost connection is replaced.
func insertConcurrently(t *testing.T, url string) (end func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var writers sync.WaitGroup
	for w := range 3 {
		writers.Go(func() {
			for ctx.Err() == nil {
				insertUntilError(ctx, url, w)
			}
		})
	}
	end = sync.OnceFunc(func() {
		cancel()
		writers.Wait()
	})
	t.Cleanup(end)
	return end
}

// insertUntilError opens one connection, and inserts rows until the connection fails.
func insertUntilError(ctx context.Context, url string, w int) {
	conn, err := pgx.Connect(ctx, url)
	if err != nil {
		return
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	pace := time.NewTicker(2 * time.Millisecond)
	defer pace.Stop()
	for range pace.C {
		end := "COMMIT"
		if rand.N(10) == 0 {
			end = "ROLLBACK"
		}
		_, err := conn.Exec(ctx, fmt.Sprintf("BEGIN; INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) "+
			"SELECT 'order', 'w%d-' || (g %% 5), 'placed', to_jsonb(repeat('x', %d)) FROM generate_series(1, %d) g; %s",
			w, rand.N(300), 1+rand.N(8), end))
		if err != nil {
			return
		}
	}
}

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
	end := insertConcurrently(t, url)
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
