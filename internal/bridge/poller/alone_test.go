package poller_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// wantStoppedAlone waits until the bridge reports an outbox as stopped, and checks that it still publishes public.outbox.
func (e *pollEnv) wantStoppedAlone(b *bridge, table string) {
	e.t.Helper()
	testkit.Eventually(e.t, time.Minute, func() bool {
		return b.log.has(`"outbox is stopped" table=public.`+table) || b.log.has("session failed") || len(b.done) > 0
	}, "the bridge meets the fault")
	if b.log.has("session failed") || len(b.done) > 0 {
		e.t.Fatal("the session has ended")
	}
	b.awaitRestriction("outbox public."+table, true)
	e.insertInto("outbox", 1)
	e.WantEvents("outbox", "1")
}

// asksForARestart reports whether the bridge has stopped an outbox for good.
func (b *bridge) asksForARestart() bool {
	return slices.ContainsFunc(b.Resources.Health.Readiness().Degraded, func(p health.Problem) bool { return strings.Contains(p.Why, "restart the bridge") })
}

func (e *pollEnv) limitStream(limit func(*jetstream.StreamConfig)) {
	e.t.Helper()
	stream, err := e.JS.Stream(e.t.Context(), "OUTBOX")
	noError(e.t, err)
	limited := stream.CachedInfo().Config
	limit(&limited)
	_, err = e.JS.UpdateStream(e.t.Context(), limited)
	noError(e.t, err)
}

func TestARefusedMarkHealsIfTheStreamKeepsItsMessages(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	config := e.withTenants(1)
	testkit.Exec(t, e.URL, "ALTER TABLE t1 ADD CONSTRAINT refuses CHECK (published_at IS NULL)")
	e.insertInto("t1", 1)
	b := e.start(config)
	e.wantStoppedAlone(b, "t1")
	if b.asksForARestart() {
		t.Fatal("the outbox is stopped for good")
	}

	e.waitForDuplicateWindow()
	testkit.Exec(t, e.URL, "ALTER TABLE t1 DROP CONSTRAINT refuses")
	e.insertInto("t1", 2)
	e.wantUnmarked("t1", 0)
	e.WantEvents("t1", "1 2")
	b.awaitRestriction("outbox", false)
}

func TestARefusedMarkOutlastsTheSessionIfTheStreamRemovesMessages(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	config := e.withTenants(1)
	first := e.start(config)
	first.awaitReady()
	noError(t, first.stop())
	e.limitStream(func(c *jetstream.StreamConfig) { c.MaxMsgsPerSubject = 100 })

	testkit.Exec(t, e.URL, "ALTER TABLE t1 ADD CONSTRAINT refuses CHECK (published_at IS NULL)")
	e.insertInto("t1", 1)
	b := e.start(config)
	e.wantStoppedAlone(b, "t1")

	// A new session that tried the outbox would now mark its row.
	testkit.Exec(t, e.URL, "ALTER TABLE t1 DROP CONSTRAINT refuses")
	testkit.Exec(t, e.URL, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = '"+e.role.Name+"' AND datname = current_database()")
	testkit.Eventually(t, time.Minute, func() bool { return b.log.has("session failed") }, "the session ends")
	e.insertInto("outbox", 2)
	e.WantEvents("outbox", "1 2")
	if !b.asksForARestart() {
		t.Fatal("the new session has forgotten the stop")
	}
	e.wantUnmarked("t1", 1)
}

func TestAnUnreachableForeignPartitionStopsOnlyItsOutbox(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	server := testkit.Connect(t, e.URL).Config()
	testkit.Exec(t, e.URL, fmt.Sprintf(`CREATE EXTENSION postgres_fdw;
		CREATE SERVER shard FOREIGN DATA WRAPPER postgres_fdw OPTIONS (host '127.0.0.1', port '%d', dbname '%s');
		CREATE USER MAPPING FOR PUBLIC SERVER shard OPTIONS (user 'postgres', password_required 'false');
		CREATE TABLE remote (LIKE outbox INCLUDING ALL);
		CREATE TABLE sharded (LIKE outbox) PARTITION BY RANGE (seq);
		CREATE FOREIGN TABLE far PARTITION OF sharded DEFAULT SERVER shard OPTIONS (table_name 'remote')`, server.Port, server.Database))
	config := strings.Replace(pollConfig, "outboxes: [", "outboxes: [{table: public.sharded, stream: OUTBOX}, ", 1) + "poll: {min_delay: 10ms, max_delay: 50ms}\n"
	e.grant(config)
	b := e.start(config)
	b.awaitReady()

	testkit.Exec(t, e.URL, "ALTER SERVER shard OPTIONS (SET dbname 'missing')")
	e.wantStoppedAlone(b, "sharded")

	e.insertInto("remote", 1)
	testkit.Exec(t, e.URL, "ALTER SERVER shard OPTIONS (SET dbname '"+server.Database+"')")
	e.wantUnmarked("remote", 0)
	e.WantEvents("remote", "1")
	b.awaitRestriction("outbox", false)
}

func TestStatusCountsTheOutboxesThatItCanRead(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	b := e.start(e.withTenants(2))
	b.awaitReady()
	noError(t, b.stop())
	e.insertInto("outbox", 1)
	testkit.Exec(t, e.URL, "DROP TABLE t1; REVOKE ALL ON t2 FROM "+e.role.Name)

	st := status.ReadPolled(t.Context(), b.Resources.Source, "")
	if st.Backlog == nil || st.Backlog.Rows != 1 {
		t.Errorf("the backlog is %+v: %s", st.Backlog, st.BacklogUnknown)
	}
	var named []string
	for _, found := range condition.Judge(&st.Facts) {
		if found.Kind == condition.PostgresDown || found.Kind == condition.RowsWait && found.Level.Bad() {
			named = append(named, found.Title)
		}
	}
	if want := []string{"The outbox public.t1 cannot be read", "The outbox public.t2 cannot be read"}; !slices.Equal(named, want) {
		t.Errorf("the findings are %q", named)
	}
}

func TestARefusedMarkIsNotTriedAgainOnceALimitHasRemovedItsMessage(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	config := strings.Replace(e.withTenants(1), "duplicate_window: 2s", "duplicate_window: 100ms", 1)
	first := e.start(config)
	first.awaitReady()
	noError(t, first.stop())
	e.limitStream(func(c *jetstream.StreamConfig) { c.MaxMsgs, c.Discard = 2, jetstream.DiscardOld })

	testkit.Exec(t, e.URL, "ALTER TABLE t1 ADD CONSTRAINT refuses CHECK (published_at IS NULL)")
	e.insertInto("t1", 1)
	b := e.start(config)
	e.wantStoppedAlone(b, "t1")

	e.insertInto("outbox", 2)
	last := func() uint64 {
		stream, err := e.JS.Stream(t.Context(), "OUTBOX")
		noError(t, err)
		return stream.CachedInfo().State.LastSeq
	}
	testkit.Eventually(t, time.Minute, func() bool { return b.asksForARestart() || last() > 3 }, "the outbox is tried again")
	if n := last(); n != 3 {
		t.Errorf("%d messages were stored for 3 rows", n)
	}
}

func TestARestartSetsBackAnOutboxWhoseSchemaIsClosedOrGone(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	e.role.Expect("permission denied")
	testkit.Exec(t, e.URL, `CREATE SCHEMA closed; CREATE TABLE closed.outbox (LIKE outbox INCLUDING ALL);
		CREATE SCHEMA gone; CREATE TABLE gone.outbox (LIKE outbox INCLUDING ALL)`)
	config := strings.Replace(pollConfig, "outboxes: [",
		"outboxes: [{table: closed.outbox, stream: OUTBOX, published: published_at}, {table: gone.outbox, stream: OUTBOX, published: published_at}, ", 1)
	e.grant(config)
	b := e.start(config)
	b.awaitReady()
	noError(t, b.stop())

	testkit.Exec(t, e.URL, "DROP SCHEMA gone CASCADE; REVOKE ALL ON SCHEMA closed FROM "+e.role.Name)
	b = e.start(config)
	e.insertInto("outbox", 1)
	e.WantEvents("outbox", "1")
	b.awaitRestriction("outbox closed.outbox", true)
	b.awaitRestriction("outbox gone.outbox", true)
	b.awaitReady()
}

func TestACountSkipsOnlyTheOutboxesThatItCannotRead(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	b := e.start(e.withTenants(3))
	b.awaitReady()
	noError(t, b.stop())
	testkit.Exec(t, e.URL, `DROP TABLE t1;
		INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at) VALUES ('order', '1', '1', now() - interval '1 hour')`)
	defer e.hold("LOCK t2, t3")()

	backlog, unread, err := new(polled.Counter).CountSource(t.Context(), testkit.Connect(t, e.role.URL), b.Resources.Source)
	noError(t, err)
	if unread == nil || backlog.Rows.Known() || !strings.Contains(backlog.Why, "public.t1") || backlog.Age.Duration() < time.Hour {
		t.Errorf("the backlog is %+v: %v", backlog, unread)
	}
}
