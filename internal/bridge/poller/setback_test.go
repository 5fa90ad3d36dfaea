package poller_test

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// withTenants adds the outboxes t1, t2 and so on. It returns a configuration that lists them before public.outbox.
func (e *pollEnv) withTenants(n int) (config string) {
	e.t.Helper()
	var create, list string
	for i := 1; i <= n; i++ {
		create += fmt.Sprintf("CREATE TABLE t%d (LIKE outbox INCLUDING ALL);", i)
		list += fmt.Sprintf("{table: public.t%d, stream: OUTBOX}, ", i)
	}
	testkit.Exec(e.t, e.URL, create)
	config = strings.Replace(pollConfig, "outboxes: [", "outboxes: ["+list, 1) + "poll: {min_delay: 10ms, max_delay: 50ms}\nmonitor: {interval: 1s}\n"
	e.grant(config)
	return config
}

// insertInto adds the event n to a table, with the table's name as its aggregate.
func (e *pollEnv) insertInto(table string, n int) {
	e.t.Helper()
	testkit.Exec(e.t, e.URL, fmt.Sprintf("INSERT INTO %s (aggregate_type, aggregate_id, event_type) VALUES ('order', '%[1]s', '%d')", table, n))
}

// hold begins a transaction with some statements, and leaves it open.
func (e *pollEnv) hold(statements string) (commit func()) {
	e.t.Helper()
	app := testkit.Connect(e.t, e.URL)
	run := func(app *pgx.Conn, sql string) {
		_, err := app.Exec(e.t.Context(), sql)
		noError(e.t, err)
	}
	run(app, "BEGIN; "+statements)
	return func() { run(app, "COMMIT") }
}

// restricts reports whether the bridge has a restriction whose name begins with a text.
func (b *bridge) restricts(what string) bool {
	return slices.ContainsFunc(b.Resources.Health.Readiness().Degraded, func(p health.Problem) bool { return strings.HasPrefix(p.What, what) })
}

func (b *bridge) awaitRestriction(what string, present bool) {
	b.t.Helper()
	testkit.Eventually(b.t, time.Minute, func() bool { return b.restricts(what) == present }, "the restriction %q is present: %v", what, present)
}

func (b *bridge) awaitReady() {
	b.t.Helper()
	testkit.Eventually(b.t, time.Minute, func() bool { return b.Resources.Health.Readiness().Ready }, "the bridge is ready")
}

func TestAFaultOfOneOutboxStaysWithIt(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ fault, cure string }{
		"renamed":         {"ALTER TABLE t1 RENAME TO gone", "ALTER TABLE gone RENAME TO t1"},
		"without a grant": {"REVOKE ALL ON t1 FROM ROLE", "GRANT SELECT, UPDATE ON t1 TO ROLE"},
		"dropped":         {"CREATE TABLE copy (LIKE t1 INCLUDING ALL); INSERT INTO copy OVERRIDING SYSTEM VALUE TABLE t1; DROP TABLE t1", "GRANT SELECT, UPDATE ON copy TO ROLE; ALTER TABLE copy RENAME TO t1"},
		"unfit":           {"ALTER TABLE t1 RENAME aggregate_id TO other", "ALTER TABLE t1 RENAME other TO aggregate_id"},
		// The table fits, so only the check of the ids can keep it closed.
		"another id": {"ALTER TABLE t1 RENAME id TO old; ALTER TABLE t1 ADD id bigserial", "ALTER TABLE t1 DROP id; ALTER TABLE t1 RENAME old TO id"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newPollEnv(t)
			e.role.Expect("permission denied for table t1")
			config, role := e.withTenants(1), strings.NewReplacer("ROLE", e.role.Name)
			e.insertInto("t1", 1)
			b := e.start(config)
			b.awaitReady()
			e.WantEvents("t1", "1")

			const immediate = "SET CONSTRAINTS ALL IMMEDIATE;" // ALTER TABLE refuses a table whose trigger has yet to run
			e.hold(immediate + "LOCK t1; INSERT INTO t1 (aggregate_type, aggregate_id, event_type) VALUES ('order', 't1', '2');" + role.Replace(c.fault))()
			testkit.Eventually(t, time.Minute, func() bool { return b.log.has(`"outbox is stopped" table=public.t1`) }, "the outbox is stopped")
			b.awaitRestriction("outbox public.t1", true)
			e.insertInto("outbox", 1)
			e.WantEvents("outbox", "1")
			e.WantEvents("t1", "1")
			if b.log.has("session failed") {
				t.Error("the session has ended")
			}

			restarted := e.start(config)
			restarted.awaitReady()
			restarted.awaitRestriction("outbox public.t1", true)
			e.WantEvents("t1", "1")

			testkit.Exec(t, e.URL, role.Replace(c.cure))
			e.WantEvents("t1", "1 2")
			b.awaitRestriction("outbox", false)
			restarted.awaitRestriction("outbox", false)
			if b.log.has("session failed") || restarted.log.has("session failed") {
				t.Error("the session has ended")
			}
		})
	}
}

func TestAMissingOutboxStopsOnlyItsFirstStartOrTheLastOne(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	config := e.withTenants(1)
	b := e.start(config)
	b.awaitReady()
	testkit.Exec(t, e.URL, "DROP TABLE t1")
	e.insertInto("outbox", 1)
	b.awaitRestriction("outbox public.t1", true)

	if err := e.start(strings.Replace(config, "public.t1", "public.t2", 1)).wait(); exitcode.Code(err) != exitcode.Usage {
		t.Errorf("a bridge with a new outbox that is missing ends with %v", err)
	}
	e.WantEvents("outbox", "1")

	testkit.Exec(t, e.URL, "DROP TABLE outbox CASCADE")
	if err := b.wait(); exitcode.Code(err) != exitcode.Postgres {
		t.Errorf("a bridge without any outbox ends with %v", err)
	}
	if err := e.start(config).wait(); exitcode.Code(err) != exitcode.Usage {
		t.Errorf("a start without any outbox ends with %v", err)
	}
}

func TestLockedOutboxesCostOneWaitAndNoRestart(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	const locked = 8
	e := newPollEnv(t)
	config := e.withTenants(locked)
	proxy, through := testkit.ProxyURL(t, e.role.URL)
	var tries atomic.Int64
	b := e.start(strings.Replace(config, "{{.PG}}", through, 1))
	b.awaitReady()

	commit := e.hold("LOCK t1, t2, t3, t4, t5, t6, t7, t8; INSERT INTO t8 (aggregate_type, aggregate_id, event_type) VALUES ('order', 't8', '1')")
	began := time.Now()
	proxy.BeforeSending(func(data []byte) {
		// Statements that travel together fill several chunks, and end with the first that fails.
		isAlone := bytes.Contains(data, []byte(`"public"."t`)) && !bytes.Contains(data, []byte("TO apart"))
		if isAlone || bytes.Contains(data, []byte("SAVEPOINT apart")) {
			tries.Add(1)
		}
	})
	b.awaitRestriction("lock on public.t8", true)
	e.insertInto("outbox", 1)
	e.WantEvents("outbox", "1")
	// The first tries may have passed the proxy before it began to count.
	testkit.Eventually(t, time.Minute, func() bool { return tries.Load() > 0 }, "the proxy has seen a try")
	// Each worker may meet a lock once, and then there is at most one try in a second.
	if n, most := tries.Load(), 4+int64(time.Since(began).Seconds()); n > most {
		t.Errorf("%d statements have waited for a lock, want at most %d", n, most)
	}
	if b.restricts("lock on public.outbox") || b.log.has("session failed") {
		t.Error("the locks have reached the other outbox")
	}
	noError(t, b.stop())

	b = e.start(config)
	e.insertInto("outbox", 2)
	e.WantEvents("outbox", "1 2")
	b.awaitReady()
	b.awaitRestriction("lock on public.t1", true)
	testkit.Eventually(t, time.Minute, func() bool {
		backlog := b.Resources.Metrics.Slot.Polled()
		return backlog != nil && !backlog.Rows.Known() && !backlog.Age.Known() && strings.Contains(backlog.Why, "public.t1")
	}, "the backlog is unknown, and names a locked outbox")

	commit()
	e.WantEvents("t8", "1")
	b.awaitRestriction("lock", false)
}

func TestAnOutboxThatWasLockedAtTheStartGetsItsTakeover(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	config := strings.Replace(e.withTenants(1), "public.t1,", "public.t1, published: published_at,", 1)
	before := e.start(pollConfig)
	before.awaitReady()
	noError(t, before.stop())

	e.insertInto("t1", 1)
	commit := e.hold("LOCK t1; UPDATE t1 SET published_at = now(); INSERT INTO t1 (aggregate_type, aggregate_id, event_type) VALUES ('order', 't1', '2')")
	b := e.start(config)
	b.awaitReady()
	commit()
	b.awaitRestriction("outbox", true)
	inprocess.AcceptAll(t, e.load(config), "another relay")
	e.WantEvents("t1", "2")

	takeover, err := b.Resources.Records().Takeover(t.Context(), b.Resources.Source.Outboxes[0])
	if err != nil || !takeover.Recorded || !takeover.Rows {
		t.Errorf("the takeover is %+v: %v", takeover, err)
	}
}

func TestLockedRowsOfOneOutboxLeaveAWorkerForTheOthers(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	config := e.withTenants(1)
	testkit.Exec(t, e.URL, "INSERT INTO t1 (aggregate_type, aggregate_id, event_type) SELECT 'order', n, '1' FROM generate_series(1, 200) n")
	commit := e.hold("SELECT FROM t1 FOR UPDATE")
	b := e.start(config)

	b.awaitRestriction("lock on public.t1", true)
	e.insertInto("outbox", 1)
	e.WantEvents("outbox", "1")
	commit()
	e.wantUnmarked("t1", 0)

	state, err := b.Resources.Source.Outboxes[0].Stream.Info(t.Context())
	if err != nil || state.Last != 201 {
		t.Errorf("the stream has %d messages, want 201: %v", state.Last, err)
	}
}

func TestAnOutboxThatIsSetBackKeepsItsMapping(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	b := e.start(e.withTenants(1))
	b.awaitReady()
	testkit.Exec(t, e.URL, "ALTER TABLE t1 RENAME TO elsewhere")
	b.awaitRestriction("outbox public.t1", true)

	// This is how an instance with another mapping asks whether the recorded one is still in use.
	key, conn := parking.MappingKey("app", "public.t1"), e.Operator()
	record, err := conn.Get(t.Context(), key)
	noError(t, err)
	_, err = conn.Put(t.Context(), key, bytes.Replace(record.Data, []byte("{"), []byte(`{"asked":true,`), 1), record.Seq)
	noError(t, err)
	testkit.Eventually(t, 10*time.Second, func() bool {
		now, err := conn.Get(t.Context(), key)
		return err == nil && !bytes.Contains(now.Data, []byte("asked"))
	}, "the instance answers")
}
