package deploy_test

import (
	"fmt"
	"net/url"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/chat"
)

const patience = time.Minute

// source has two bridges, servers of their own and the monitor. Its methods cause the incidents.
type source struct {
	t         *testing.T
	kind      string
	pg        *testkit.PG
	nats      *testkit.NATSServer
	admin     string // the URL of a superuser other than that of the processes
	config    string
	processes map[string]*testkit.Process
	phases    []phase
	// unaided is a second monitor, which has no address of a bridge. Prometheus does not scrape it.
	unaided *testkit.Process
	chat    *chat.Chat
	checks  []checkPhase
}

var bridges = []string{"bridge-1", "bridge-2"}

// newSource returns a source that no bridge has served yet.
func newSource(t *testing.T, kind string) *source {
	t.Helper()
	s := &source{t: t, kind: kind, pg: testkit.Postgres(t, testkit.Password("admin")), nats: testkit.NATS(t), processes: map[string]*testkit.Process{}}
	s.admin = s.pg.URL("postgres")
	s.exec("CREATE ROLE bridge SUPERUSER LOGIN PASSWORD 'first'")
	own, err := url.Parse(s.admin)
	if err != nil {
		t.Fatal(err)
	}
	own.User = url.UserPassword("bridge", "first")
	if code, out := testkit.Binary(t).Run(t, patience, testkit.Call{Args: []string{"migrate", "up", "--url", s.admin}}); code != 0 {
		t.Fatalf("migrate ended with %d: %s", code, out)
	}
	s.config = fmt.Sprintf("source: {name: app, kind: %s}\npostgres: {url: %q}\nnats: {url: %q}\nmonitor: {interval: 1s}\n", kind, own, s.nats.URL())
	if kind == "wal" {
		s.config += "slot: {heartbeat_interval: 1s, snapshot: publish}\n"
	}
	s.chat = chat.New(t)
	s.unaided = s.startMonitor(nil)
	return s
}

// startAll starts the processes, and lets them publish one row.
func (s *source) startAll() {
	for _, name := range bridges {
		s.start(name)
	}
	s.start("monitor")
	s.insert("first", 1)
	s.until("the first row is stored", func() bool { return s.sum("outbox_rows_relayed_total") == 1 && s.sum("outbox_unpublished_rows") == 0 })
	if s.kind == "wal" { // That monitor is older than the slot.
		s.until("the unaided monitor has seen the slot", func() bool { return s.unaided.Metric(s.t, "tidegate_slot_active") == 1 })
	}
}

// start starts a process, and waits until it is ready.
func (s *source) start(name string) {
	if name == "monitor" {
		bridge := strings.TrimPrefix(s.processes[bridges[0]].URL(""), "http://")
		s.processes[name] = s.startMonitor(map[string]string{"TIDEGATE_HTTP_LISTEN": bridge, "TIDEGATE_MONITOR_NOTIFY_URL": s.chat.Listen()})
		return
	}
	s.processes[name] = testkit.Binary(s.t).Start(s.t, testkit.Call{Args: []string{"run"}, Config: s.config})
	s.processes[name].WaitReady(s.t, patience)
}

func (s *source) startMonitor(env map[string]string) *testkit.Process {
	port, err := pgcluster.FreePort()
	if err != nil {
		s.t.Fatal(err)
	}
	args := []string{"monitor", fmt.Sprintf("--monitor-listen=127.0.0.1:%d", port)}
	process := testkit.Binary(s.t).Start(s.t, testkit.Call{Args: args, Config: s.config, Env: env})
	process.WaitReady(s.t, patience)
	return process
}

func (s *source) exec(sql string, args ...any) { testkit.Exec(s.t, s.admin, sql, args...) }

func (s *source) insert(aggregate string, bytes int) {
	s.exec(`INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', $1, 'Placed', to_jsonb(repeat('x', $2)))`, aggregate, bytes)
}

func (s *source) until(what string, condition func() bool) {
	testkit.Eventually(s.t, patience, condition, "%s", what)
}

// sum adds the positive values that the running processes have for a metric.
func (s *source) sum(metric string, labels ...string) (sum float64) {
	for _, process := range s.processes {
		if !process.Running() {
			continue
		}
		if value := process.Metric(s.t, metric, labels...); value > 0 {
			sum += value
		}
	}
	return sum
}

// untilFault waits until so many processes export a fault.
func (s *source) untilFault(processes int, side, reason string) {
	labels := []string{`side="` + side + `"`, `reason="` + reason + `"`}
	s.until("the fault is exported", func() bool { return s.sum("tidegate_connection_fault", labels...) == float64(processes) })
}

func (s *source) killBridges() {
	for _, name := range bridges {
		s.processes[name].Kill(s.t)
	}
	s.insert("waits", 1)
	if s.kind == "wal" {
		s.until("the monitor sees the row", func() bool { return s.sum("outbox_oldest_unpublished_age_seconds") > 0 })
	}
	s.record()
}

func (s *source) killNATS() {
	s.nats.Kill9(s.t)
	s.insert("waits", 1)
	s.untilFault(len(bridges), "nats", "unavailable")
	s.until("the row is counted", func() bool { return s.sum("outbox_oldest_unpublished_age_seconds") > 0 })
	s.until("a bridge has a problem", func() bool { return s.sum("tidegate_problem") > 0 })
	s.record()

	address := strings.TrimPrefix(s.processes[bridges[0]].URL(""), "http://")
	_, out := testkit.Binary(s.t).Run(s.t, patience, testkit.Call{Args: []string{"status", "--bridge", address}, Config: s.config})
	if !strings.Contains(out, "check that NATS is running") || strings.Contains(out, "disk is full") {
		s.t.Errorf("status does not name NATS:\n%s", out)
	}
}

func (s *source) stopPostgres() {
	s.pg.Stop(s.t, pgcluster.Immediate)
	s.untilFault(len(s.processes), "postgres", "unavailable")
	s.until("no bridge is active, and no slot is shown", func() bool { return s.sum("tidegate_active")+s.sum("tidegate_slot_own") == 0 })
	s.record()
}

func (s *source) changePassword() {
	s.exec("ALTER ROLE bridge PASSWORD 'second'")
	s.exec("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'bridge'")
	s.untilFault(len(s.processes), "postgres", "login")
	s.recordMoment()
	for _, process := range s.processes {
		process.Wait(s.t, patience)
	}
	s.unaided.Wait(s.t, patience)
	s.recordMoment()
}

func (s *source) writeSegment() {
	s.exec("SELECT pg_logical_emit_message(false, 'other', 'x'), pg_switch_wal()")
}

// holdWAL leaves a transaction open, which keeps the slot from releasing WAL.
func (s *source) holdWAL() {
	if _, err := testkit.Connect(s.t, s.admin).Exec(s.t.Context(), "BEGIN; CREATE TABLE unfinished ()"); err != nil {
		s.t.Fatal(err)
	}
}

func (s *source) loseSlot() {
	s.holdWAL()
	s.limitWAL("16MB")
	for range 4 {
		s.writeSegment()
	}
	s.until("the slot is lost", func() bool {
		s.exec("CHECKPOINT")
		return s.processes["monitor"].Metric(s.t, "tidegate_slot_wal_status", `status="lost"`) == 1
	})
	s.insert("waits", 1)
	for _, name := range bridges {
		s.processes[name].Wait(s.t, patience)
	}
	s.record()
}

func (s *source) dropSlot() {
	for _, name := range bridges {
		s.processes[name].Kill(s.t)
	}
	s.until("the slot is dropped", func() bool {
		s.exec("SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE NOT active")
		return s.sum("tidegate_slot_wal_status") == 0
	})
	s.insert("waits", 1)
	s.record()
}

func (s *source) fillStream() {
	js := s.nats.JetStream(s.t)
	stream, err := js.Stream(s.t.Context(), "OUTBOX")
	if err != nil {
		s.t.Fatal(err)
	}
	config := stream.CachedInfo().Config
	config.MaxMsgs, config.Discard = 1, jetstream.DiscardNew
	if _, err := js.UpdateStream(s.t.Context(), config); err != nil {
		s.t.Fatal(err)
	}

	s.insert("waits", 1)
	publishers := map[string]float64{"wal": 1, "poll": 2}[s.kind]
	s.until("the row is refused", func() bool { return s.sum("tidegate_problem", `name="publish"`) == publishers })
	s.until("the row is counted", func() bool { return s.sum("outbox_oldest_unpublished_age_seconds") > 0 })
	s.record()
}

func (s *source) revokeGrants() {
	s.exec("ALTER ROLE bridge NOSUPERUSER")
	s.exec("SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots")
	s.insert("waits", 1)
	s.until("the bridges have a problem", func() bool { return s.sum("tidegate_problem_cause") >= float64(len(bridges)) })
	if s.kind == "poll" {
		s.untilFound(s.unaided, "lacks a privilege")
	}
	s.record()
}

func (s *source) lockOutbox() {
	if _, err := testkit.Connect(s.t, s.admin).Exec(s.t.Context(), "BEGIN; LOCK outbox"); err != nil {
		s.t.Fatal(err)
	}
	s.until("the bridges notice the lock", func() bool { return s.sum("tidegate_restriction", `name="lock"`) == float64(len(bridges)) })
	s.record()
}

// lockRow leaves an update of a pending row uncommitted. Only one bridge is left, because chance decides which of two takes the row.
func (s *source) lockRow() {
	s.processes[bridges[1]].Kill(s.t)
	s.processes[bridges[0]].Signal(s.t, syscall.SIGSTOP) // It must not publish the row first.
	s.insert("waits", 1)
	const correct = "BEGIN; UPDATE outbox SET event_type = 'Corrected' WHERE aggregate_id = 'waits'"
	if _, err := testkit.Connect(s.t, s.admin).Exec(s.t.Context(), correct); err != nil {
		s.t.Fatal(err)
	}
	s.processes[bridges[0]].Signal(s.t, syscall.SIGCONT)

	s.until("the bridge gives up the batch", func() bool { return s.sum("tidegate_problem_cause", `cause="postgres_lock"`) > 0 })
	s.record()
}

func (s *source) fillWAL() {
	s.holdWAL()
	s.limitWAL("128MB")
	for range 6 {
		s.writeSegment()
	}
	const missing = `(110 << 20) - pg_wal_lsn_diff(pg_current_wal_lsn(), restart_lsn)::int`
	s.exec(`SELECT pg_logical_emit_message(true, 'other', repeat('x', ` + missing + `)) FROM pg_replication_slots`)
	s.until("all processes see the WAL", func() bool { return s.sum("tidegate_slot_used_ratio") > 0.8*float64(len(s.processes)) })
	s.record()
}

const aboveMaxPayload = 2 << 20

func (s *source) parkRow() {
	s.insert("large", aboveMaxPayload)
	s.insert("large", 1)
	s.insert("other", 1)
	s.until("the row is parked, and the other is stored", func() bool { return s.sum("tidegate_parked_rows") > 0 && s.sum("outbox_rows_relayed_total") == 2 })
	s.record()
}

// keepWriting inserts a row of a new aggregate at each interval, until the test ends.
func (s *source) keepWriting(every time.Duration, bytes int, age time.Duration) {
	const insert = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at)
		VALUES ('order', random()::text, 'Placed', to_jsonb(repeat('x', $1)), now() - $2::interval)`
	ctx, conn := s.t.Context(), testkit.Connect(s.t, s.admin)

	var writer sync.WaitGroup
	s.t.Cleanup(writer.Wait)
	writer.Go(func() {
		for ticks := time.Tick(every); ctx.Err() == nil; <-ticks {
			if _, err := conn.Exec(ctx, insert, bytes, age); err != nil && ctx.Err() == nil {
				s.t.Error(err)
			}
		}
	})
}

func (s *source) parkEveryRow() {
	s.keepWriting(time.Second/2, aboveMaxPayload, 0)
	s.until("rows are parked", func() bool { return s.sum("tidegate_parked_rows") > 2 })
	s.record()
}

func (s *source) backdateRows() {
	s.keepWriting(20*time.Millisecond, 1, 2*time.Hour)
	s.until("the rows look old", func() bool { return s.sum("outbox_oldest_unpublished_age_seconds") > time.Hour.Seconds() })
	s.record()
}

func (s *source) killMonitor() {
	s.processes["monitor"].Kill(s.t)
	s.unaided.Kill(s.t)
	s.record()
}

func (s *source) killSecondBridge() {
	s.processes[bridges[1]].Kill(s.t)
	s.record()
}

func (s *source) restartInTurn() {
	for _, name := range []string{bridges[1], bridges[0], "monitor"} {
		process := s.processes[name]
		process.Signal(s.t, syscall.SIGTERM)
		process.Wait(s.t, patience)
		s.recordMoment()
		s.start(name)
		s.recordMoment()

		// A bridge that loses the race for the slot has a problem for a second or two. A replay stretches each moment to a minute.
		s.until("a bridge is active, and none has a problem", func() bool { return s.sum("tidegate_active") > 0 && s.sum("tidegate_problem") == 0 })
	}
	s.record()
}

// manyRows is below the number at which a backlog is not counted any further.
const manyRows = 90_000

// insertMany inserts rows of some age. They are of one aggregate, so that publishing them takes a while.
func (s *source) insertMany(age time.Duration) {
	s.exec(`INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload, created_at)
		SELECT 'order', 'many', 'Placed', '1', now() - $1::interval FROM generate_series(1, $2::int)`, age, manyRows)
}

func (s *source) importRows() {
	s.insertMany(0)
	s.until("the import is being published", func() bool { return s.sum("outbox_rows_relayed_total") > 1 })
	s.record()
}

func (s *source) startOnOldRows() {
	s.insertMany(24 * time.Hour)
	s.record()
	for _, name := range bridges {
		s.start(name)
	}
	s.start("monitor")
	s.until("the old rows are being published", func() bool { return s.sum("outbox_rows_relayed_total") > 0 })
	s.record()
}

func (s *source) limitWAL(size string) {
	s.exec("ALTER SYSTEM SET max_slot_wal_keep_size = '" + size + "'")
	s.exec("SELECT pg_reload_conf()")
}
