package service_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/service"
	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

const monitoredConfig = inprocess.Config + `
slot: {heartbeat_interval: 1s}
publish: {max_in_flight_bytes: 4MiB, max_row: 1MiB}
`

func TestMain(m *testing.M) { testkit.Main(m) }

// startMonitored starts a bridge whose status the test can read.
func startMonitored(t *testing.T, cfg *config.Config) *service.Service {
	t.Helper()
	b, err := service.New(cfg, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- b.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("the bridge ended with %v", err)
		}
	})
	return b
}

// monitoredSource returns the configuration of a bridge that has only the permissions of `tidegate init`, the URL of its database, and its
// NATS server.
func monitoredSource(t *testing.T, more string) (cfg *config.Config, url string, nats *testkit.NATSServer) {
	t.Helper()
	pg := testkit.SharedPostgres(t)
	url, nats = pg.PlainDatabase(t), inprocess.LeastPrivilegeNATS(t)
	testkit.Exec(t, url, inprocess.OutboxTable)
	return inprocess.LeastPrivilegeConfig(t, pg, url, nats, monitoredConfig+more), url, nats
}

// awaitStatus waits until the status meets a condition, and returns it.
func awaitStatus(t *testing.T, b *service.Service, what string, is func(bridgestatus.Status) bool) bridgestatus.Status {
	t.Helper()
	var st bridgestatus.Status
	testkit.Eventually(t, 30*time.Second, func() bool {
		st = b.Status()
		return is(st)
	}, "the status shows %s", what)
	return st
}

func cause(st bridgestatus.Status) slotmonitor.Cause {
	if st.Slot == nil || len(st.Slot.Causes) == 0 {
		return slotmonitor.Cause{}
	}
	return st.Slot.Causes[0]
}

// The bridge writes heartbeats to the WAL and reads them from the slot, even if the application writes nothing.
func TestHeartbeatReturnsThroughTheSlot(t *testing.T) {
	cfg, _, _ := monitoredSource(t, "monitor: {interval: 1s}")
	b := startMonitored(t, cfg)
	st := awaitStatus(t, b, "a heartbeat", func(st bridgestatus.Status) bool { return st.Bridge.Heartbeat.Known() && st.Bridge.Heartbeat > 0 })
	if st.Bridge.Heartbeat > 5 {
		t.Errorf("the round trip took %v s", st.Bridge.Heartbeat)
	}
	awaitStatus(t, b, "that nothing is left to publish", func(st bridgestatus.Status) bool {
		return st.Slot != nil && st.Slot.Level == slotmonitor.OK && st.Slot.Backlog != nil && st.Slot.Backlog.Rows == 0
	})
}

// The slot did not exist when the monitor first checked, and the next regular check is an hour away.
func TestStatusShowsTheSlotAsActiveAtOnce(t *testing.T) {
	cfg, _, _ := monitoredSource(t, "monitor: {interval: 1h}")
	awaitStatus(t, startMonitored(t, cfg), "that its slot is read", func(st bridgestatus.Status) bool { return st.Slot != nil && st.Slot.Exists && st.Slot.Active })
}

// The next regular check of the monitor is an hour away.
func TestStatusRequestCountsTheBacklog(t *testing.T) {
	cfg, url, nats := monitoredSource(t, "monitor: {interval: 1h}")
	port, err := pgcluster.FreePort()
	if err != nil {
		t.Fatal(err)
	}
	cfg.HTTP.Listen = fmt.Sprintf("127.0.0.1:%d", port)
	awaitStatus(t, startMonitored(t, cfg), "that it streams", isStreaming)
	await := func(rows slotmonitor.Number) {
		t.Helper()
		testkit.Eventually(t, 20*time.Second, func() bool {
			st, err := bridgestatus.Ask(t.Context(), cfg.HTTP.Listen)
			return err == nil && st.Slot != nil && st.Slot.Backlog != nil && st.Slot.Backlog.Rows == rows
		}, "the backlog is %v rows", rows)
	}
	nats.Stop(t)
	testkit.Exec(t, url, inprocess.InsertRow)
	await(1)
	nats.Start(t)
	await(0)
}

func TestStatusNamesTheTransactionThatBlocksSlotCreation(t *testing.T) {
	cfg, url, _ := monitoredSource(t, "monitor: {interval: 1s}")
	writer := testkit.Connect(t, url)
	if _, err := writer.Exec(t.Context(), "BEGIN; "+inprocess.InsertRow); err != nil {
		t.Fatal(err)
	}
	b := startMonitored(t, cfg)
	waits := func(st bridgestatus.Status) bool {
		return slices.ContainsFunc(st.Bridge.Problems, func(p health.Problem) bool {
			return p.What == "slot" && strings.Contains(p.Why, fmt.Sprintf("pid %d (", writer.PgConn().PID()))
		})
	}
	awaitStatus(t, b, "the transaction that it waits for", waits)
	if _, err := writer.Exec(t.Context(), "COMMIT"); err != nil {
		t.Fatal(err)
	}
	awaitStatus(t, b, "that it no longer waits", func(st bridgestatus.Status) bool { return st.Bridge.Role == "active" && len(st.Bridge.Problems) == 0 })
}

func TestStatusReportsThatNATSIsDown(t *testing.T) {
	cfg, url, nats := monitoredSource(t, "monitor: {interval: 1s}")
	b := startMonitored(t, cfg)
	awaitStatus(t, b, "that it streams", isStreaming)
	nats.Stop(t)
	testkit.Exec(t, url, inprocess.InsertRow)
	st := awaitStatus(t, b, "that NATS is down", func(st bridgestatus.Status) bool {
		return cause(st).Kind == slotmonitor.CauseNATSDown && st.Slot.Backlog != nil && st.Slot.Backlog.Rows > 0
	})
	if st.Bridge.NATSDown == "" || st.Slot.Backlog.Rows != 1 {
		t.Errorf("%+v, %+v", st.Bridge, st.Slot.Backlog)
	}
	nats.Start(t)
	awaitStatus(t, b, "no cause and no backlog", func(st bridgestatus.Status) bool { return len(st.Slot.Causes) == 0 && st.Slot.Backlog.Rows == 0 })
}

func TestStatusNamesTheSlowStage(t *testing.T) {
	testkit.RealClock(t, "a backlog behind a slow link")
	cfg, url, nats := monitoredSource(t, "monitor: {interval: 1s}")
	proxy, through := testkit.ProxyURL(t, nats.BridgeURL())
	cfg.NATS.URL = through
	b := startMonitored(t, cfg)
	awaitStatus(t, b, "that it is active", func(st bridgestatus.Status) bool { return st.Bridge.Role == "active" })
	proxy.Slow(200*time.Millisecond, 0)
	testkit.Exec(t, url, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'order', 'o'||(i%200), 'placed', to_jsonb(repeat('x', 1000)) FROM generate_series(1, 20000) i`)
	st := awaitStatus(t, b, "which stage is slow", func(st bridgestatus.Status) bool { return cause(st).Kind == slotmonitor.CauseSlow })
	if text := cause(st).Text; !strings.Contains(text, "stage publish") {
		t.Errorf("the cause is %q", text)
	}
	t.Logf("%s; %+v", cause(st).Text, st.Bridge)
	proxy.Slow(0, 0)
	awaitStatus(t, b, "no backlog", func(st bridgestatus.Status) bool { return st.Slot.Backlog != nil && st.Slot.Backlog.Rows == 0 })
}

// isStreaming reports whether the bridge reads its slot, and has completed the initial copy.
func isStreaming(st bridgestatus.Status) bool {
	reads := st.Bridge.Role == "active" && st.Slot != nil && st.Slot.Active
	return reads && st.Slot.Backlog != nil && st.Slot.Backlog.Rows.Known()
}

func TestStandbyOfAnInterruptedReplayCallsTheBacklogUnknown(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Config: inprocess.Config, Postgres: []testkit.PGOption{testkit.Conf("max_slot_wal_keep_size", "32MB")}})
	first := s.Start(t)
	first.WaitLog(t, time.Minute, "initial copy complete")
	env.Stop(t, first)
	s.LoseSlot(t)
	replay, resume := inprocess.StartPaused(t, inprocess.Load(t, s.Config+"slot: {on_lost: replay}\n", nil), "created the slot")
	replay.Cancel()
	resume()
	replay.Stop(t)
	standby := startMonitored(t, inprocess.Load(t, s.Config, nil))
	st := awaitStatus(t, standby, "a standby with a backlog", func(st bridgestatus.Status) bool {
		return st.Bridge.Role == string(health.RoleStandby) && st.Slot != nil && st.Slot.Backlog != nil
	})
	if !strings.Contains(st.Slot.Backlog.Why, "is not complete") {
		t.Errorf("the backlog is %+v", st.Slot.Backlog)
	}
}
