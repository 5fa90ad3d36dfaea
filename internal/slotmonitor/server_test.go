package slotmonitor_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// watch records the latest reports of slotmonitor.Watch.
type watch struct {
	log  *strings.Builder
	mu   sync.Mutex
	last map[string]slotmonitor.Report
	each func(slotmonitor.Report)
	err  error
	n    int
}

func (w *watch) seen(reports []slotmonitor.Report, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.err, w.last = err, map[string]slotmonitor.Report{}
	w.n++
	for _, r := range reports {
		w.last[r.Slot] = r
		if w.each != nil {
			w.each(r)
		}
	}
}

func (w *watch) report(slot string) (slotmonitor.Report, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	r, ok := w.last[slot]
	return r, ok
}

func connector(url string) func(context.Context) (*pgx.Conn, error) {
	return func(ctx context.Context) (*pgx.Conn, error) {
		c, err := pgx.ParseConfig(url)
		if err != nil {
			return nil, err
		}
		c.DefaultQueryExecMode = pgx.QueryExecModeExec
		return pgx.ConnectConfig(ctx, c)
	}
}

var limits = slotmonitor.Limits{
	Warn:     slotmonitor.Bound{Used: .5, ETA: 24 * time.Hour, Age: time.Minute},
	Critical: slotmonitor.Bound{Used: .8, ETA: 4 * time.Hour, Age: 15 * time.Minute, Inactive: 5 * time.Minute},
}

// start runs slotmonitor.Watch until the test ends or stop is called.
func start(t *testing.T, o slotmonitor.Options, each func(slotmonitor.Report)) (w *watch, stop func()) {
	t.Helper()
	w = &watch{log: &strings.Builder{}, each: each}
	if o.Interval == 0 {
		o.Interval = 20 * time.Millisecond
	}
	if o.Log == nil {
		o.Log = slog.New(slog.NewTextHandler(w.log, nil))
	}
	o.Limits, o.Seen = limits, w.seen
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		slotmonitor.Watch(ctx, o)
	}()
	stop = func() { cancel(); <-done }
	t.Cleanup(stop)
	return w, stop
}

func (w *watch) await(t *testing.T, slot, what string, is func(slotmonitor.Report) bool) slotmonitor.Report {
	t.Helper()
	var last slotmonitor.Report
	testkit.Eventually(t, 20*time.Second, func() bool {
		r, ok := w.report(slot)
		last = r
		return ok && is(r)
	}, "a report shows %s", what)
	return last
}

// A dropped slot must not be reported in its last known state. It is critical.
func TestMonitorFollowsASlotFromCreationToDrop(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	w, _ := start(t, slotmonitor.Options{Connect: connector(url), Slot: "watched"}, nil)
	w.await(t, "watched", "no slot", func(r slotmonitor.Report) bool { return !r.Exists && r.Level == slotmonitor.OK && !r.Retained.Known() })
	testkit.Exec(t, url, "SELECT pg_create_logical_replication_slot('watched', 'pgoutput')")
	w.await(t, "watched", "an idle slot", func(r slotmonitor.Report) bool { return r.WALStatus == "reserved" && !r.Active && r.Retained >= 0 })
	testkit.Exec(t, url, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid()")
	testkit.Exec(t, url, "SELECT pg_drop_replication_slot('watched')")
	w.await(t, "watched", "no slot again, over a lost connection", func(r slotmonitor.Report) bool { return !r.Exists && r.Level == slotmonitor.Critical })
}

// The slot is not read. Each write waits until the monitor has seen it. In its first minute, the forecast must not raise the level.
func TestInactiveSlotIsReportedBeforeItIsLost(t *testing.T) {
	testkit.Heavy(t)
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	set(t, url, "max_slot_wal_keep_size", "64MB")
	defer set(t, url, "max_slot_wal_keep_size", "-1")
	testkit.Exec(t, url, "SELECT pg_create_logical_replication_slot('tidegate', 'pgoutput')")
	var (
		levels      []slotmonitor.Level
		first, late slotmonitor.Report
	)
	w, stop := start(t, slotmonitor.Options{Connect: connector(url), Slot: "tidegate"}, func(r slotmonitor.Report) {
		if len(levels) == 0 {
			first = r
		}
		if len(levels) == 0 || levels[len(levels)-1] != r.Level {
			levels = append(levels, r.Level)
		}
		if r.Level == slotmonitor.OK && r.Used >= .5 {
			late = r
		}
	})

	warned, writesBefore := w.writeUntil(t, url, func(r slotmonitor.Report) bool { return r.Level != slotmonitor.OK })
	_, writesAfter := w.writeUntil(t, url, func(r slotmonitor.Report) bool { return r.Level == slotmonitor.Lost })
	stop()

	if want := []slotmonitor.Level{slotmonitor.OK, slotmonitor.Warn, slotmonitor.Critical, slotmonitor.Lost}; !slices.Equal(levels, want) {
		t.Fatalf("the levels were %v, want %v", levels, want)
	}
	if late.Slot != "" || warned.Retained < 24<<20 {
		t.Errorf("ok with %s retained, warned at %s", units.Size(late.Retained), units.Size(warned.Retained))
	}
	secondsPerWrite := warned.At.Sub(first.At).Seconds() / float64(writesBefore)
	forecast := float64(warned.ETA) / secondsPerWrite
	if !warned.ETA.Known() || math.Abs(forecast/float64(writesAfter)-1) > .1 {
		t.Errorf("at the pace so far, the warning left time for %.1f writes, and the slot was lost after %d", forecast, writesAfter)
	}
	if len(warned.Causes) == 0 || warned.Causes[0].Kind != slotmonitor.CauseBridgeDown || !strings.HasPrefix(warned.Causes[0].Text, "bridge down") {
		t.Errorf("the cause is %+v", warned.Causes)
	}
	for _, level := range []string{"slot_level=warn", "slot_level=critical", "slot_level=lost"} {
		if n := strings.Count(w.log.String(), level); n != 1 {
			t.Errorf("%q was logged %d times:\n%s", level, n, w.log)
		}
	}
	testkit.Exec(t, url, "SELECT pg_drop_replication_slot('tidegate')")
}

// set changes a server setting, and waits until it is in effect.
func set(t *testing.T, url, name, value string) {
	t.Helper()
	conn, err := connector(url)(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(context.Background())
	for _, sql := range []string{"ALTER SYSTEM SET " + name + " = '" + value + "'", "SELECT pg_reload_conf()"} {
		if _, err := conn.Exec(context.Background(), sql); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, 10*time.Second, func() bool {
		var now string
		return conn.QueryRow(context.Background(), "SELECT current_setting($1)", name).Scan(&now) == nil && now == value
	}, "%s is %q", name, value)
}

// writeUntil writes 1 MiB of WAL and a checkpoint, again and again, until the report on the slot tidegate is as wanted.
func (w *watch) writeUntil(t *testing.T, url string, is func(slotmonitor.Report) bool) (r slotmonitor.Report, writes int) {
	t.Helper()
	const most = 200
	conn := testkit.Connect(t, url)
	for ; writes <= most; writes++ {
		looks := w.count() + 2 // the next look may have begun before the write
		testkit.Eventually(t, 20*time.Second, func() bool { return w.count() >= looks }, "the monitor looks again")
		if r = w.await(t, "tidegate", "the slot", func(r slotmonitor.Report) bool { return r.Exists }); is(r) {
			return r, writes
		}

		for _, sql := range []string{"SELECT pg_logical_emit_message(false, 'filler', repeat('x', 1048576))", "CHECKPOINT"} {
			if _, err := conn.Exec(t.Context(), sql); err != nil {
				t.Fatal(err)
			}
		}
	}
	t.Fatalf("after %d MiB of WAL, the report is %+v", most, r)
	return r, writes
}

// age makes everything in the view a minute older.
func age(v *slotmonitor.View) { v.At = v.At.Add(time.Minute) }

func readView(t *testing.T, url string) *slotmonitor.View {
	t.Helper()
	conn, err := connector(url)(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(context.Background())
	v, err := slotmonitor.ReadView(t.Context(), conn)
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func causesOf(v *slotmonitor.View, slot string) string {
	var all []string
	for _, c := range slotmonitor.Causes(slotmonitor.Facts{View: v, Slot: v.Slot(slot), Mine: true, Report: &slotmonitor.Report{Slot: slot}}) {
		all = append(all, c.Text)
	}
	return strings.Join(all, "\n")
}

// A role that may only log in can see the transaction's user and process.
func TestTransactionThatRetainsWALIsReported(t *testing.T) {
	pg := testkit.Postgres(t, testkit.Conf("max_prepared_transactions", "2"))
	url := pg.PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE t (n int); CREATE ROLE plain LOGIN; CREATE ROLE etl LOGIN; GRANT ALL ON t TO etl")
	testkit.Exec(t, url, "SELECT pg_create_logical_replication_slot('tidegate', 'pgoutput')")
	etl := testkit.Connect(t, strings.Replace(url, "postgres@", "etl@", 1))
	plain := strings.Replace(url, "postgres@", "plain@", 1)
	if plain == url {
		t.Fatal(url)
	}
	tx, err := etl.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tx.Exec(t.Context(), "INSERT INTO t VALUES (1)"); err != nil {
		t.Fatal(err)
	}
	v := readView(t, plain)
	age(v)
	if want, got := fmt.Sprintf("long transaction: pid %d (user etl", etl.PgConn().PID()), causesOf(v, "tidegate"); !strings.Contains(got, want) {
		t.Errorf("%q does not contain %q", got, want)
	}
	for range 2 { // more WAL than a reader that keeps up would retain
		testkit.Exec(t, url, "SELECT pg_switch_wal()")
		testkit.Exec(t, url, "SELECT pg_logical_emit_message(true, 'x', 'x')")
	}
	reports, err := slotmonitor.Once(t.Context(), slotmonitor.Options{Connect: connector(plain), Slot: "tidegate", Limits: limits, Log: slog.New(slog.DiscardHandler)}, time.Millisecond)
	if err != nil {
		t.Fatal(err)
	}
	if want, got := fmt.Sprintf("open transaction: pid %d (user etl", etl.PgConn().PID()), fmt.Sprint(reports[0].Causes); !strings.Contains(got, want) || !strings.Contains(got, "start time unknown") {
		t.Errorf("the single report %q does not contain %q", got, want)
	}
	if err := tx.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, url, "BEGIN; INSERT INTO t VALUES (1); PREPARE TRANSACTION 'left'")
	v = readView(t, plain)
	age(v)
	if want, got := `prepared transaction "left" (user postgres`, causesOf(v, "tidegate"); !strings.Contains(got, want) {
		t.Errorf("%q does not contain %q", got, want)
	}
	testkit.Exec(t, url, "ROLLBACK PREPARED 'left'")
}

// Creating a slot waits for every open transaction that has written.
func TestTransactionThatBlocksSlotCreationIsReported(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE t (n int)")
	writer := testkit.Connect(t, url)
	tx, err := writer.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tx.Exec(t.Context(), "INSERT INTO t VALUES (1)"); err != nil {
		t.Fatal(err)
	}
	creator := testkit.Connect(t, url)
	created := make(chan error, 1)
	go func() {
		_, err := creator.Exec(context.Background(), "SELECT pg_create_logical_replication_slot('being_made', 'pgoutput')")
		created <- err
	}()
	want := fmt.Sprintf("slot creation is waiting for open transactions: pid %d", writer.PgConn().PID())
	testkit.Eventually(t, 10*time.Second, func() bool { return strings.Contains(causesOf(readView(t, url), "being_made"), want) }, "%s", want)
	if err := errors.Join(tx.Rollback(t.Context()), <-created); err != nil {
		t.Fatal(err)
	}
}

func TestCommitThatWaitsForAStandbyIsReported(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE t (n int)")
	testkit.Exec(t, url, "SELECT pg_create_logical_replication_slot('tidegate', 'pgoutput')")
	testkit.SynchronousStandby(t, url, "absent")
	defer testkit.SynchronousStandby(t, url, "")
	writer := testkit.Connect(t, url)
	written := make(chan error, 1)
	go func() {
		_, err := writer.Exec(context.Background(), "INSERT INTO t VALUES (1)")
		written <- err
	}()
	want := fmt.Sprintf("the commit of pid %d has waited for a synchronous standby", writer.PgConn().PID())
	testkit.Eventually(t, 10*time.Second, func() bool {
		v := readView(t, url)
		age(v)
		causes := causesOf(v, "tidegate")
		return strings.HasPrefix(causes, want) && strings.Contains(causes, "synchronous_standby_names = absent")
	}, "%s", want)
	// A heartbeat does not wait for the standby.
	conn, err := connector(url)(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(context.Background())
	if err := slotmonitor.NewHeartbeat().Emit(t.Context(), conn, readView(t, url)); err != nil && !errors.Is(err, slotmonitor.ErrNoHeartbeat) {
		t.Error(err)
	}
	testkit.SynchronousStandby(t, url, "")
	if err := <-written; err != nil {
		t.Fatal(err)
	}
}

// The backlog can be counted from the slot's state alone, without earlier samples.
func TestBacklogIsCounted(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE outbox (id uuid PRIMARY KEY DEFAULT gen_random_uuid(), seq bigint GENERATED ALWAYS AS IDENTITY (CACHE 1) UNIQUE, created_at timestamptz NOT NULL DEFAULT now())")
	testkit.Exec(t, url, "CREATE TABLE plain (created timestamptz NOT NULL DEFAULT now())")
	testkit.Exec(t, url, "INSERT INTO outbox SELECT FROM generate_series(1, 3000)")
	testkit.Exec(t, url, "SELECT pg_create_logical_replication_slot('counted', 'test_decoding')")
	outboxes := []outboxsql.Spec{outbox("public.outbox", "id", "created_at"), outbox("public.plain", "id", "created")}
	w, _ := start(t, slotmonitor.Options{Connect: connector(url), Slot: "counted", Outboxes: outboxes}, nil)
	rows := func(n slotmonitor.Number) func(slotmonitor.Report) bool {
		return func(r slotmonitor.Report) bool { return r.Backlog != nil && r.Backlog.Rows == n }
	}
	w.await(t, "counted", "an empty backlog", rows(0))
	// Other databases may have written WAL since the slot was created. A commit flushes it, so that the slot can pass the watcher's snapshot.
	testkit.Exec(t, url, "SELECT pg_logical_emit_message(true, 'filler', 'x')")
	testkit.Exec(t, url, "SELECT pg_replication_slot_advance('counted', pg_current_wal_lsn())")
	testkit.Exec(t, url, "INSERT INTO outbox (created_at) SELECT now() - interval '1 hour' FROM generate_series(1, 20)")
	testkit.Exec(t, url, "INSERT INTO outbox SELECT FROM generate_series(1, 4980)")
	testkit.Exec(t, url, "BEGIN; INSERT INTO outbox SELECT; ROLLBACK; INSERT INTO plain SELECT")
	r := w.await(t, "counted", "5001 rows", rows(5001))
	if r.Backlog.Age > 30 { // the last confirmed snapshot limits the age, although created_at is an hour old
		t.Errorf("the oldest is %v s old", r.Backlog.Age)
	}
	late, _ := start(t, slotmonitor.Options{Connect: connector(url), Slot: "counted", Outboxes: outboxes}, nil)
	if r := late.await(t, "counted", "5001 rows, for a later watcher", rows(5001)); r.Backlog.Age < 3600 {
		t.Errorf("the oldest is %v s old", r.Backlog.Age)
	}
	testkit.Exec(t, url, "SELECT pg_replication_slot_advance('counted', pg_current_wal_lsn())")
	w.await(t, "counted", "an empty backlog again", rows(0))
}

// The reason appears only in the report. A query that is refused at every sample would fill the server's log.
func TestReasonForAnUnknownBacklogIsReported(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.PlainDatabase(t)
	testkit.Exec(t, url, `DO $$ BEGIN CREATE ROLE uncounting LOGIN; EXCEPTION WHEN duplicate_object THEN NULL; END $$;
		CREATE TABLE closed (id int PRIMARY KEY);
		CREATE TABLE filtered (id int PRIMARY KEY); ALTER TABLE filtered ENABLE ROW LEVEL SECURITY; GRANT SELECT ON filtered TO uncounting;
		CREATE SCHEMA shut CREATE TABLE outbox (id int PRIMARY KEY); GRANT SELECT ON shut.outbox TO uncounting`)
	testkit.Exec(t, url, "SELECT pg_create_logical_replication_slot('uncounted', 'pgoutput')")
	before, uncounting := len(pg.Log()), strings.Replace(url, "postgres@", "uncounting@", 1)
	for _, name := range []string{"public.nothing", "public.closed", "public.filtered", "shut.outbox"} {
		w, stop := start(t, slotmonitor.Options{
			Connect: connector(uncounting), Slot: "uncounted", Outboxes: []outboxsql.Spec{outbox(name, "id", "")},
		}, nil)
		testkit.Exec(t, url, "SELECT pg_logical_emit_message(true, 'filler', 'x')")
		w.await(t, "uncounted", "the reason", func(r slotmonitor.Report) bool {
			return r.Backlog != nil && !r.Backlog.Rows.Known() && strings.HasPrefix(r.Backlog.Why, name+": the table does not exist, or this role may not read all of its rows")
		})
		stop()
	}
	// A refused query of the test itself proves that the log shows them.
	if _, err := testkit.Connect(t, uncounting).Exec(t.Context(), "SELECT FROM closed"); err == nil {
		t.Error("the role may read the table")
	}
	refused := regexp.MustCompile(` 42\w{3} uncounting@.* ERROR: .*`).FindAllString(pg.Log()[before:], -1)
	if len(refused) != 1 {
		t.Errorf("the log has %q, want only the query of this test", refused)
	}
}

// The monitor also watches slots that no bridge reads.
func TestEverySlotOfTheServerIsWatched(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	defer func() { testkit.Exec(t, url, "SELECT pg_drop_replication_slot('standby_1')") }()
	testkit.Exec(t, url, "SELECT pg_create_physical_replication_slot('standby_1', true), pg_create_logical_replication_slot('left_behind', 'test_decoding')")
	w, _ := start(t, slotmonitor.Options{Connect: connector(url), Slot: "tidegate", All: true}, nil)
	w.await(t, "standby_1", "the physical slot", func(r slotmonitor.Report) bool { return r.Type == "physical" && r.Retained >= 0 })
	r := w.await(t, "left_behind", "the other logical slot", func(r slotmonitor.Report) bool { return r.Exists })
	if len(r.Causes) == 0 || r.Causes[0].Kind != slotmonitor.CauseUnread {
		t.Errorf("%+v", r)
	}
	impatient := limits
	impatient.Critical.Inactive = time.Millisecond
	once, err := slotmonitor.Once(t.Context(), slotmonitor.Options{Connect: connector(url), Slot: "tidegate", All: true, Limits: impatient}, 10*time.Millisecond)
	if err != nil || len(once) != 3 || once[0].Level != slotmonitor.Critical || once[1].Orphan == "" {
		t.Errorf("%v %+v", err, once)
	}
}

func TestHeartbeatNeedsOnlyAPlainRoleAndAWritableServer(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.PlainDatabase(t)
	testkit.Exec(t, url, "DO $$ BEGIN CREATE ROLE beating LOGIN REPLICATION; EXCEPTION WHEN duplicate_object THEN NULL; END $$")
	testkit.Exec(t, url, "SELECT pg_create_logical_replication_slot('beaten', 'test_decoding')")
	plain := strings.Replace(url, "postgres@", "beating@", 1)
	h := slotmonitor.NewHeartbeat()
	start(t, slotmonitor.Options{Connect: connector(plain), Slot: "beaten", Heartbeat: h, HeartbeatInterval: 20 * time.Millisecond}, nil)
	testkit.Eventually(t, 10*time.Second, func() bool {
		return testkit.Value[int](t, url, "SELECT count(*)::int FROM pg_logical_slot_peek_changes('beaten', NULL, 100) WHERE data LIKE '%tidegate.heartbeat%'") > 0
	}, "a heartbeat is in the stream")
	var failed error
	w, stop := start(t, slotmonitor.Options{
		Connect: connector(plain + "&default_transaction_read_only=on"), Slot: "beaten", Heartbeat: slotmonitor.NewHeartbeat(),
		HeartbeatInterval: 20 * time.Millisecond, HeartbeatFailed: func(err error) { failed = err },
	}, nil)
	testkit.Eventually(t, 10*time.Second, func() bool { r, ok := w.report("beaten"); return ok && r.Exists && w.count() > 20 }, "the slot is read 20 times")
	stop()
	if n := strings.Count(w.log.String(), `msg="heartbeat failed"`); n != 1 || failed != nil {
		t.Errorf("logged %d times, failed with %v:\n%s", n, failed, w.log)
	}
}

func (w *watch) count() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.n
}

// A role that may only log in can see the drift, whether or not a bridge is running.
func TestPublicationDriftIsReported(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TABLE outbox (id int PRIMARY KEY); CREATE PUBLICATION drifting FOR TABLE outbox WITH (publish = 'insert');
		DO $$ BEGIN CREATE ROLE onlooker LOGIN; EXCEPTION WHEN duplicate_object THEN NULL; END $$`)
	testkit.Exec(t, url, "SELECT pg_create_logical_replication_slot('drifting', 'pgoutput')")
	w, _ := start(t, slotmonitor.Options{
		Connect: connector(strings.Replace(url, "postgres@", "onlooker@", 1)),
		Slot:    "drifting", Publication: "drifting", Outboxes: []outboxsql.Spec{outbox("public.outbox", "id", "")},
	}, nil)
	first := func(r slotmonitor.Report) slotmonitor.Cause {
		if len(r.Causes) == 0 {
			return slotmonitor.Cause{}
		}
		return r.Causes[0]
	}
	w.await(t, "drifting", "a bridge that is down", func(r slotmonitor.Report) bool { return first(r).Kind == slotmonitor.CauseBridgeDown })
	for _, sql := range []string{"ALTER PUBLICATION drifting SET (publish = 'update')", "ALTER PUBLICATION drifting DROP TABLE outbox", "DROP PUBLICATION drifting", "DROP TABLE outbox"} {
		testkit.Exec(t, url, sql)
		r := w.await(t, "drifting", "drift", func(r slotmonitor.Report) bool { return first(r).Kind == slotmonitor.CauseDrift })
		t.Log(first(r).Text)
		if sql != "DROP TABLE outbox" {
			testkit.Exec(t, url, "DROP PUBLICATION IF EXISTS drifting; CREATE PUBLICATION drifting FOR TABLE outbox WITH (publish = 'insert')")
			w.await(t, "drifting", "that the drift is fixed", func(r slotmonitor.Report) bool { return first(r).Kind == slotmonitor.CauseBridgeDown })
		}
	}
}

func TestBacklogOfALargeTableIsCountedByItsMappedID(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE outbox (no serial PRIMARY KEY, pad text) WITH (fillfactor = 10)") // a page for each row
	testkit.Exec(t, url, "SELECT pg_create_logical_replication_slot('mapped', 'pgoutput')")
	testkit.Exec(t, url, "INSERT INTO outbox (pad) SELECT repeat('x', 900) FROM generate_series(1, 4200)")
	w, _ := start(t, slotmonitor.Options{Connect: connector(url), Slot: "mapped", Outboxes: []outboxsql.Spec{outbox("public.outbox", "no", "")}}, nil)
	w.await(t, "mapped", "4200 rows", func(r slotmonitor.Report) bool { return r.Backlog != nil && r.Backlog.Rows == 4200 })
}

func TestBacklogHasOnlyOurRowsAndTheirAgeInMilliseconds(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TABLE "Out" ("Id" serial PRIMARY KEY, "Queue" text, "At" bigint)`)
	testkit.Exec(t, url, "SELECT pg_create_logical_replication_slot('ours', 'pgoutput')")
	testkit.Exec(t, url, `INSERT INTO "Out" ("Queue", "At") SELECT '%s' || n % 10, 1000 * (extract(epoch FROM now()) - 3601 * (1 + n % 10))
		FROM generate_series(1, 2000) n`)
	o := outbox("public.Out", "Id", "At")
	o.Only = map[string][]string{"Queue": {"%s0"}}
	w, _ := start(t, slotmonitor.Options{Connect: connector(url), Slot: "ours", Outboxes: []outboxsql.Spec{o}}, nil)
	w.await(t, "ours", "200 rows, an hour old", func(r slotmonitor.Report) bool {
		return r.Backlog != nil && r.Backlog.Rows == 200 && r.Backlog.Age > 3600 && r.Backlog.Age < 7200
	})
}

func outbox(name, id, created string) outboxsql.Spec {
	return outboxsql.Spec{Table: &event.Table{Name: name, Kind: event.KindEvent, Columns: event.Columns{ID: id, CreatedAt: created}}}
}

func TestAGrownTableIsCountedOnlyWithTheOfferedIndex(t *testing.T) {
	const columns, sparse = "CREATE TABLE outbox (id uuid, created_at timestamptz DEFAULT now(), pad text)", " WITH (fillfactor = 10)"
	for name, create := range map[string]string{
		"grown":  columns + sparse + "; CREATE INDEX ON outbox USING brin (created_at)",
		"parted": columns + " PARTITION BY RANGE (created_at); CREATE TABLE rest PARTITION OF outbox DEFAULT" + sparse,
	} {
		url := testkit.SharedPostgres(t).PlainDatabase(t)
		testkit.Exec(t, url, create)
		testkit.Exec(t, url, "SELECT pg_create_logical_replication_slot('"+name+"', 'pgoutput')")
		testkit.Exec(t, url, "INSERT INTO outbox SELECT")
		w, stop := start(t, slotmonitor.Options{Connect: connector(url), Slot: name, Outboxes: []outboxsql.Spec{outbox("public.outbox", "id", "created_at")}}, nil)
		w.await(t, name, "1 row", func(r slotmonitor.Report) bool { return r.Backlog != nil && r.Backlog.Rows == 1 })
		testkit.Exec(t, url, "INSERT INTO outbox (pad) SELECT repeat('x', 900) FROM generate_series(1, 2199)")
		r := w.await(t, name, "an age without a count", func(r slotmonitor.Report) bool {
			return !r.Backlog.Rows.Known() && r.Backlog.Age > 0 && strings.Contains(r.Backlog.Why, "created_at")
		})
		_, index, _ := strings.Cut(r.Backlog.Why, "; run ")
		if name == "parted" {
			index = "CREATE INDEX ON outbox (created_at)"
		}
		testkit.Exec(t, url, index)
		w.await(t, name, "2200 rows", func(r slotmonitor.Report) bool { return r.Backlog.Rows == 2200 })
		stop()
	}
}
