package drift_test

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// driftEnv is a bridge that has published one row and confirmed everything before it.
type driftEnv struct {
	*inprocess.Bridge
	pg   *testkit.PG
	url  string
	nats *testkit.NATSServer
	js   jetstream.JetStream
	cfg  *config.Config
}

func newDriftEnv(t *testing.T, table string, expect ...string) *driftEnv {
	t.Helper()
	pg := testkit.SharedPostgres(t)
	d := &driftEnv{pg: pg, url: pg.PlainDatabase(t), nats: inprocess.LeastPrivilegeNATS(t)}
	testkit.Exec(t, d.url, table)
	d.js = d.nats.JetStream(t)
	name := testkit.Value[string](t, d.url, "SELECT current_database()::text")
	d.cfg = inprocess.LeastPrivilegeConfig(t, pg, d.url, d.nats, inprocess.Config+"slot: {snapshot: publish, name: "+name+"}\n", expect...)
	d.run(t)
	testkit.Exec(t, d.url, inprocess.InsertRow)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, d.js, "OUTBOX") == 1 }, "the row is stored")
	return d
}

func (d *driftEnv) run(t *testing.T) {
	t.Helper()
	d.Bridge = inprocess.Start(t, d.cfg)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Slots(t, d.url, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "the slot is active")
}

// execInTx executes statements in one transaction, and returns the LSN at which its commit record begins. Other databases write WAL too,
// so only the WAL itself shows that.
func (d *driftEnv) execInTx(t *testing.T, sql string) decoder.LSN {
	t.Helper()
	conn := testkit.Connect(t, d.url)
	defer conn.Close(context.Background())
	if _, err := conn.Exec(t.Context(), "BEGIN; "+sql); err != nil {
		t.Fatal(err)
	}
	var before, xid string
	if err := conn.QueryRow(t.Context(), "SELECT pg_current_wal_lsn()::text, txid_current()::text").Scan(&before, &xid); err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Exec(t.Context(), "COMMIT"); err != nil {
		t.Fatal(err)
	}

	// Without the names of files, pg_waldump takes their size from any one, and fails if that is not in use yet.
	var first, last string
	if err := conn.QueryRow(t.Context(), "SELECT pg_walfile_name($1::pg_lsn + 1), pg_walfile_name(pg_current_wal_lsn() - 1)", before).Scan(&first, &last); err != nil {
		t.Fatal(err)
	}
	dump, err := d.pg.Run(t.Context(), "pg_waldump", "--start="+before, "--xid="+xid, "--rmgr=Transaction", first, last)
	commit := regexp.MustCompile(`lsn: (\w+/\w+), prev \S+ desc: COMMIT`).FindStringSubmatch(fmt.Sprint(dump, err)) // the end of the WAL is an error
	if commit == nil {
		t.Fatalf("the WAL has no commit of %s after %s: %s%v", xid, before, dump, err)
	}
	return parseLSN(t, commit[1])
}

func parseLSN(t *testing.T, text string) decoder.LSN {
	t.Helper()
	lsn, err := decoder.ParseLSN(text)
	if err != nil {
		t.Fatal(err)
	}
	return lsn
}

// wantDrift waits until the bridge ends because of drift, and checks that nothing after the change was confirmed.
func (d *driftEnv) wantDrift(t *testing.T, before decoder.LSN, wantText string) error {
	t.Helper()
	began := time.Now()
	err := d.Wait(t, 10*time.Second)
	t.Logf("after %s: %v\n%s", time.Since(began).Round(time.Millisecond), err, exitcode.Hint(err))
	if exitcode.Code(err) != exitcode.Drift || !strings.Contains(err.Error(), wantText) || exitcode.Hint(err) == "" {
		t.Fatalf("ended with code %d, want a drift error that contains %q", exitcode.Code(err), wantText)
	}
	confirmed := parseLSN(t, testkit.Value[string](t, d.url, "SELECT confirmed_flush_lsn::text FROM pg_replication_slots WHERE database = current_database()"))
	if confirmed > before {
		t.Fatalf("confirmed %s, which is after the change at %s", confirmed, before)
	}
	return err
}

// repairAndContinue runs the SQL at the beginning of a hint, accepts the drift if the hint asks for it, and checks that the bridge
// publishes again.
func (d *driftEnv) repairAndContinue(t *testing.T, err error) {
	t.Helper()
	sql, accepted, _ := strings.Cut(exitcode.Hint(err), "; to publish the missing rows")
	if _, fix, guarded := strings.Cut(sql, "Only if none does: "); guarded {
		sql = fix
	}
	sql, _, _ = strings.Cut(sql, "; if the bridge still reports it missing")
	sql, _, _ = strings.Cut(sql, "; a slot that is older")
	if strings.Contains(sql, "drop them if they are empty") {
		testkit.Exec(t, d.url, "DROP TABLE outbox_eu")
	}
	if regexp.MustCompile(`^(ALTER|CREATE)`).MatchString(sql) {
		testkit.Exec(t, d.url, sql)
	}
	if accepted != "" {
		inprocess.AcceptAll(t, d.cfg, "may be missing in the stream")
	}
	d.run(t)
	stored := inprocess.Messages(t, d.js, "OUTBOX")
	testkit.Exec(t, d.url, inprocess.InsertRow)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, d.js, "OUTBOX") > stored }, "a row is stored after the repair")
	if err := d.End(t); err != nil {
		t.Fatal(err)
	}
}

const partitionedTable = `CREATE TABLE outbox (
	id uuid DEFAULT gen_random_uuid(), seq bigint GENERATED ALWAYS AS IDENTITY (CACHE 1),
	aggregate_type text NOT NULL, aggregate_id text NOT NULL, event_type text NOT NULL, payload jsonb,
	created_at timestamptz NOT NULL DEFAULT now()) PARTITION BY RANGE (created_at);
	CREATE TABLE outbox_all PARTITION OF outbox FOR VALUES FROM ('2000-01-01') TO ('2100-01-01')`

// After each of these changes, PostgreSQL omits rows without an error, or could have done so. The error names the time window in which
// rows may be missing.
func TestChangesThatHideRowsStopTheBridge(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, tc := range map[string]struct{ table, sql, wantText string }{
		"publication dropped":       {inprocess.OutboxTable, "DROP PUBLICATION tidegate", "publication tidegate: it does not exist"},
		"other table":               {inprocess.OutboxTable, "CREATE TABLE other (a int); ALTER PUBLICATION tidegate SET TABLE other", "does not publish public.outbox"},
		"inserts not published":     {inprocess.OutboxTable, "ALTER PUBLICATION tidegate SET (publish = 'update')", "does not publish inserts"},
		"table recreated":           {inprocess.OutboxTable, "DROP TABLE outbox; " + inprocess.OutboxTable, "does not publish public.outbox"},
		"table recreated and added": {inprocess.OutboxTable, "DROP TABLE outbox; " + inprocess.OutboxTable + "; ALTER PUBLICATION tidegate ADD TABLE outbox", "table public.outbox: it was replaced"},
		"row filter":                {inprocess.OutboxTable, "ALTER PUBLICATION tidegate SET TABLE outbox WHERE (event_type <> 'placed')", "publishes only the rows"},
		"altered and altered back":  {inprocess.OutboxTable, "ALTER PUBLICATION tidegate SET (publish = 'update'); ALTER PUBLICATION tidegate SET (publish = 'insert')", "publication tidegate: it was altered"},
		"published by partition":    {partitionedTable, "ALTER PUBLICATION tidegate SET (publish_via_partition_root = false)", "does not publish public.outbox under that name"},
		"one partition only":        {partitionedTable, "ALTER PUBLICATION tidegate SET TABLE outbox_all", "does not publish public.outbox"},
		"child table by INHERITS":   {inprocess.OutboxTable, "CREATE TABLE outbox_eu () INHERITS (outbox)", "not published: public.outbox_eu"},
		"unlogged partition":        {partitionedTable, "CREATE UNLOGGED TABLE outbox_fast PARTITION OF outbox FOR VALUES FROM ('2200-01-01') TO ('2300-01-01')", "outbox_fast is unlogged"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDriftEnv(t, tc.table, "permission denied for table outbox") // a recreated table has no grants
			before := d.execInTx(t, tc.sql)
			if name != "publication dropped" { // the slot cannot get past a row that was written without the publication
				testkit.Exec(t, d.url, inprocess.InsertRow)
			}
			err := d.wantDrift(t, before, tc.wantText)
			for _, part := range []string{"committed between", "nothing after", "public.outbox"} {
				if !strings.Contains(err.Error(), part) {
					t.Errorf("the error does not contain %q", part)
				}
			}
			if hint := exitcode.Hint(err); !strings.Contains(hint, `SELECT * FROM "public"."outbox" WHERE "created_at" >= '`) {
				t.Errorf("the hint has no query for the missing rows: %s", hint)
			}
			d.repairAndContinue(t, err)
		})
	}
}

// The drift is remembered, although the catalog keeps no trace of it.
func TestRowsOnAnotherServerStopTheBridge(t *testing.T) {
	t.Parallel()
	// Citus also adds a trigger. That changes the table's row in pg_class, by which a check notices a commit that is not visible yet.
	const distribute = `INSERT INTO pg_dist_partition VALUES ('outbox');
		CREATE FUNCTION truncated() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
		CREATE TRIGGER truncated AFTER TRUNCATE ON outbox EXECUTE FUNCTION truncated()`
	for seen, tc := range map[string]struct{ do, undo string }{
		"outbox_far is a foreign table": {testkit.ForeignServer + "CREATE FOREIGN TABLE outbox_far PARTITION OF outbox DEFAULT SERVER far", "DROP FOREIGN TABLE outbox_far"},
		"Citus keeps its rows":          {testkit.CitusCatalog + distribute, "DELETE FROM pg_dist_partition"},
	} {
		t.Run(seen, func(t *testing.T) {
			if strings.HasPrefix(seen, "Citus") { // the bridge treats both alike
				testkit.Long(t)
			}
			t.Parallel()
			d := newDriftEnv(t, partitionedTable)
			before := d.execInTx(t, tc.do)
			_ = d.wantDrift(t, before, seen)
			testkit.Exec(t, d.url, tc.undo)
			d.Bridge = inprocess.Start(t, d.cfg)
			d.repairAndContinue(t, d.wantDrift(t, before, "it had a foreign partition, or Citus distributed it"))
		})
	}
}

// From PostgreSQL 13 to 17, a slot cannot get past a row that was written while the publication did not exist.
func TestStuckSlotErrorExplainsHowToReplaceTheSlot(t *testing.T) {
	t.Parallel()
	d := newDriftEnv(t, inprocess.OutboxTable)
	before := d.execInTx(t, "DROP PUBLICATION tidegate; "+inprocess.InsertRow)
	testkit.Exec(t, d.url, inprocess.InsertRow)
	_ = d.wantDrift(t, before, "publication tidegate")
	d.Bridge = inprocess.Start(t, d.cfg) // a running bridge may meet the row before it sees the catalog, and then advises otherwise
	err := d.wantDrift(t, before, "publication tidegate")
	sql, _, _ := strings.Cut(exitcode.Hint(err), ";")
	testkit.Exec(t, d.url, sql)
	inprocess.AcceptAll(t, d.cfg, "it was dropped and recreated")
	d.Bridge = inprocess.Start(t, d.cfg)
	stuck := d.wantDrift(t, before, "does not exist at the slot's position")
	if hint := exitcode.Hint(stuck); !strings.Contains(hint, "has to be replaced") || !strings.Contains(hint, "tidegate recover") {
		t.Fatalf("hint: %s", hint)
	}
	testkit.DropSlots(t, d.url)
	kv, err := d.js.KeyValue(t.Context(), "tidegate")
	if err != nil {
		t.Fatal(err)
	}
	if err := kv.Delete(t.Context(), "app"); err != nil {
		t.Fatal(err)
	}
	d.run(t)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, d.js, "OUTBOX") >= 3 }, "the rows are published again")
	if err := d.End(t); err != nil {
		t.Fatal(err)
	}
}

// The publication is altered and altered back between two checks.
func TestDriftHintFindsEveryMissingRowUnderLoad(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	d := newDriftEnv(t, inprocess.OutboxTable)
	end := inprocess.InsertConcurrently(t, d.url)
	testkit.Eventually(t, 30*time.Second, func() bool { return inprocess.Messages(t, d.js, "OUTBOX") > 200 }, "more rows are stored")
	before := d.execInTx(t, "ALTER PUBLICATION tidegate SET (publish = 'update')")
	rows := func() int { return testkit.Value[int](t, d.url, "SELECT count(*)::int FROM outbox") }
	was := rows()
	testkit.Eventually(t, 5*time.Second, func() bool { return rows() > was+20 }, "rows are written")
	testkit.Exec(t, d.url, "ALTER PUBLICATION tidegate SET (publish = 'insert')")
	err := d.wantDrift(t, before, "publication tidegate")
	end()
	inprocess.AcceptAll(t, d.cfg, "may be missing in the stream")
	d.run(t)
	testkit.Exec(t, d.url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', 'last', 'placed')")
	stored := idsUntil(t, d.js, "last")
	if err := d.End(t); err != nil {
		t.Fatal(err)
	}
	query := regexp.MustCompile(`SELECT \* (FROM "public"."outbox" WHERE "created_at" >= '[^']+')`).FindStringSubmatch(exitcode.Hint(err))
	found := map[string]bool{}
	for _, id := range testkit.Column[string](t, d.url, "SELECT id::text "+query[1]) {
		found[id] = true
	}
	missing := 0
	for _, id := range testkit.Column[string](t, d.url, "SELECT id::text FROM outbox") {
		if stored["app/public.outbox/"+id] {
			continue
		}
		missing++
		if !found[id] {
			t.Errorf("row %s is missing in the stream, and the query of the hint does not return it", id)
		}
	}
	if missing == 0 {
		t.Fatal("no row is missing in the stream, so nothing was tested")
	}
	t.Logf("%d rows were not published", missing)
}

// idsUntil returns the message ids in the stream, up to the first message of an aggregate.
func idsUntil(t *testing.T, js jetstream.JetStream, until string) map[string]bool {
	t.Helper()
	consumer, err := js.OrderedConsumer(t.Context(), "OUTBOX", jetstream.OrderedConsumerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	ids := map[string]bool{}
	for {
		m, err := consumer.Next(jetstream.FetchMaxWait(20 * time.Second))
		if err != nil {
			t.Fatal(err)
		}
		ids[m.Headers().Get("Nats-Msg-Id")] = true
		if m.Headers().Get("Tidegate-Aggregate-Id") == until {
			return ids
		}
	}
}

func TestHarmlessSchemaChangesDoNotStopTheBridge(t *testing.T) {
	testkit.RealClock(t, "five checkpoints")
	t.Parallel()
	d := newDriftEnv(t, inprocess.OutboxTable)
	for i, sql := range []string{
		"CREATE TABLE other (a int); ALTER PUBLICATION tidegate ADD TABLE other", "ALTER PUBLICATION tidegate DROP TABLE other",
		"CREATE INDEX ON outbox (aggregate_id)", "ALTER TABLE outbox ADD COLUMN more text", "GRANT SELECT ON outbox TO public",
	} {
		testkit.Exec(t, d.url, sql)
		testkit.Exec(t, d.url, inprocess.InsertRow)
		end := parseLSN(t, testkit.Value[string](t, d.url, "SELECT pg_current_wal_insert_lsn()::text"))
		testkit.Eventually(t, 20*time.Second, func() bool {
			return inprocess.Slots(t, d.url, fmt.Sprintf("confirmed_flush_lsn >= '%s'", end)) == 1
		}, "everything is confirmed after %s", sql)
		if n := inprocess.Messages(t, d.js, "OUTBOX"); n != uint64(i+2) {
			t.Fatalf("%d messages after %s", n, sql)
		}
	}
	if err := d.End(t); err != nil {
		t.Fatal(err)
	}
}

// The change is in the WAL but not visible yet. Rows after it may be incomplete, so they are stored but not confirmed.
func TestNothingIsConfirmedAfterAnUncommittedPublicationChange(t *testing.T) {
	t.Parallel()
	d := newDriftEnv(t, inprocess.OutboxTable)
	conn := testkit.Connect(t, d.url)
	if _, err := conn.Exec(t.Context(), "BEGIN; ALTER PUBLICATION tidegate SET (publish = 'update')"); err != nil {
		t.Fatal(err)
	}
	before := parseLSN(t, testkit.Value[string](t, d.url, "SELECT pg_current_wal_insert_lsn()::text"))
	testkit.Exec(t, d.url, inprocess.InsertRow)
	testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Messages(t, d.js, "OUTBOX") == 2 }, "the row is stored")
	if _, err := conn.Exec(t.Context(), "COMMIT"); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, d.url, inprocess.InsertRow)
	d.wantDrift(t, before, "does not publish inserts")
}
