package slot

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// newCatalogConfig creates a database with two published outboxes, one of them partitioned, and with tables that are not published.
func newCatalogConfig(t *testing.T, pg *testkit.PG) (Config, *pgx.Conn) {
	t.Helper()
	c := newConfig(t, pg)
	testkit.Exec(t, c.URL, `CREATE TABLE other (id int PRIMARY KEY);
		CREATE TABLE parted (id int, payload text) PARTITION BY RANGE (id);
		CREATE TABLE parted_1 PARTITION OF parted FOR VALUES FROM (1) TO (100);
		CREATE TABLE parted_2 (id int, payload text);
		ALTER PUBLICATION tidegate ADD TABLE parted`)
	c.Tables = append(c.Tables, "public.parted")
	conn, err := ConnectSQL(t.Context(), c, "drift")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { pgsession.Close(conn) })
	return c, conn
}

func currentCatalog(t *testing.T, c Config, conn *pgx.Conn) *Catalog {
	t.Helper()
	now, err := ReadCatalog(t.Context(), conn, c.Publication, c.Tables)
	if err != nil {
		t.Fatal(err)
	}
	return now
}

// reloaded returns c as another process would read it from the checkpoint.
func reloaded(t *testing.T, c *Catalog) *Catalog {
	t.Helper()
	data, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	var again Catalog
	if err := json.Unmarshal(data, &again); err != nil {
		t.Fatal(err)
	}
	return &again
}

func TestHarmlessSchemaChangesAreNotDrift(t *testing.T) {
	c, conn := newCatalogConfig(t, testkit.SharedPostgres(t))
	before := currentCatalog(t, c, conn)
	saved := reloaded(t, before)
	if !before.Equal(currentCatalog(t, c, conn)) || before.Open(nil) || !saved.Equal(before) || saved.LSN != before.LSN || !saved.At.Equal(before.At) {
		t.Fatal("the catalog changed although nothing was altered")
	}
	for _, sql := range []string{
		`ALTER PUBLICATION tidegate ADD TABLE other`,
		`ALTER PUBLICATION tidegate SET TABLE outbox, parted`,
		`ALTER PUBLICATION tidegate ADD TABLE other`,
		`ALTER PUBLICATION tidegate DROP TABLE other`,
		`COMMENT ON PUBLICATION tidegate IS 'ours'`,
		`CREATE INDEX ON outbox (payload); CREATE INDEX ON parted (payload)`,
		`ANALYZE`,
		`VACUUM`,
		`VACUUM FULL outbox`,
		`VACUUM FREEZE pg_publication`,
		`VACUUM FULL pg_publication_rel`,
		`TRUNCATE outbox`,
		`GRANT SELECT ON outbox TO public`,
		`ALTER TABLE outbox ADD COLUMN more int`,
		`ALTER TABLE outbox SET (autovacuum_enabled = false)`,
		`ALTER TABLE outbox REPLICA IDENTITY FULL`,
		`ALTER TABLE parted ATTACH PARTITION parted_2 FOR VALUES FROM (100) TO (200)`,
		`CREATE TABLE parted_3 PARTITION OF parted FOR VALUES FROM (200) TO (300)`,
		`ALTER TABLE parted DETACH PARTITION parted_1`,
		`BEGIN; ALTER PUBLICATION tidegate SET (publish = 'update'); ROLLBACK`,
		`CREATE PUBLICATION another FOR TABLE outbox; DROP PUBLICATION another`,
		`SELECT FROM pg_publication FOR UPDATE`,
	} {
		testkit.Exec(t, c.URL, sql)
		now := currentCatalog(t, c, conn)
		again := currentCatalog(t, c, conn)
		if err := errors.Join(before.Compare(now), saved.Compare(now)); err != nil || again.Open(now) {
			t.Errorf("%s: %v, open %v", sql, err, again.Open(now))
		}
		before = now
	}
}

func TestChangesThatMayHaveHiddenRowsAreDriftEvenIfReverted(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	c, conn := newCatalogConfig(t, pg)
	version15 := testkit.Value[int](t, pg.URL("postgres"), `SELECT current_setting('server_version_num')::int`) >= 150000
	for _, tc := range []struct{ want, sql string }{
		{"publication tidegate: it was altered", `ALTER PUBLICATION tidegate SET (publish = 'update'); ALTER PUBLICATION tidegate SET (publish = 'insert')`},
		{"publication tidegate: it was altered", `ALTER PUBLICATION tidegate RENAME TO away; ALTER PUBLICATION away RENAME TO tidegate`},
		{"publication tidegate: it was altered", `ALTER PUBLICATION tidegate SET (publish_via_partition_root = false); ALTER PUBLICATION tidegate SET (publish_via_partition_root = true)`},
		{"publication tidegate: it was dropped", `DROP PUBLICATION tidegate; CREATE PUBLICATION tidegate FOR TABLE outbox, parted WITH (publish = 'insert', publish_via_partition_root = true)`},
		{"table public.outbox: publication tidegate was altered", `ALTER PUBLICATION tidegate SET TABLE other, parted; ALTER PUBLICATION tidegate SET TABLE outbox, parted`},
		{"table public.parted: publication tidegate was altered", `ALTER PUBLICATION tidegate DROP TABLE parted; ALTER PUBLICATION tidegate ADD TABLE parted`},
		{"table public.outbox: publication tidegate was altered", `15 ALTER PUBLICATION tidegate SET TABLE outbox WHERE (id > 7), parted; ALTER PUBLICATION tidegate SET TABLE outbox, parted`},
		{"table public.outbox: publication tidegate was altered", `15 ALTER PUBLICATION tidegate SET TABLE outbox (id), parted; ALTER PUBLICATION tidegate SET TABLE outbox, parted`},
		{"table public.outbox: it was replaced", `DROP TABLE outbox; CREATE TABLE outbox (id int, payload text); ALTER PUBLICATION tidegate ADD TABLE outbox`},
		{"table public.outbox: another table inherited", `CREATE TABLE child () INHERITS (outbox); DROP TABLE child`},
		{"table public.parted: it, or a partition", `CREATE UNLOGGED TABLE fast PARTITION OF parted FOR VALUES FROM (900) TO (999)`},
	} {
		sql, newer := strings.CutPrefix(tc.sql, "15 ")
		if newer && !version15 {
			continue
		}
		base := reloaded(t, currentCatalog(t, c, conn))
		testkit.Exec(t, c.URL, sql)
		now := currentCatalog(t, c, conn)
		var drift *DriftError
		if err := base.Compare(now); base.Equal(now) || !errors.As(err, &drift) || !strings.Contains(err.Error(), tc.want) || len(drift.Tables) == 0 {
			t.Errorf("%s: %v", sql, err)
		}
	}
}

// The publication includes the table through its schema too, so dropping the table itself leaves out no row.
func TestRemovingATableThatItsSchemaPublishesIsNotDrift(t *testing.T) {
	c, conn := newCatalogConfig(t, testkit.SharedPostgres(t))
	testkit.Exec(t, c.URL, `ALTER PUBLICATION tidegate ADD TABLES IN SCHEMA public`)
	base := currentCatalog(t, c, conn)
	testkit.Exec(t, c.URL, `ALTER PUBLICATION tidegate DROP TABLE outbox`)
	now := currentCatalog(t, c, conn)
	if err := base.Compare(now); err != nil || base.Equal(now) {
		t.Fatalf("drift, although the schema still publishes the table: %v", err)
	}
	testkit.Exec(t, c.URL, `ALTER PUBLICATION tidegate ADD TABLE outbox; ALTER PUBLICATION tidegate DROP TABLES IN SCHEMA public`)
	var drift *DriftError
	if err := now.Compare(currentCatalog(t, c, conn)); !errors.As(err, &drift) {
		t.Fatalf("no drift, although the schema no longer publishes the table: %v", err)
	}
}

// An invisible change may already be committed in the WAL, before the LSN that is read first.
func TestUncommittedChangeLeavesTheCatalogOpen(t *testing.T) {
	c, conn := newCatalogConfig(t, testkit.SharedPostgres(t))
	base := currentCatalog(t, c, conn)
	for _, sql := range []string{
		`ALTER PUBLICATION tidegate SET (publish = 'update')`,
		`SAVEPOINT a; ALTER PUBLICATION tidegate SET (publish = 'update'); RELEASE a`,
		`DROP PUBLICATION tidegate`,
		`ALTER PUBLICATION tidegate SET TABLE other`,
		`ALTER TABLE outbox RENAME TO away`,
		`DROP TABLE outbox`,
		`CREATE TABLE child () INHERITS (outbox)`,
	} {
		other := testkit.Connect(t, c.URL)
		if _, err := other.Exec(t.Context(), "BEGIN; "+sql); err != nil {
			t.Fatal(err)
		}
		now := currentCatalog(t, c, conn)
		if !now.Open(base) || !now.Equal(base) {
			t.Errorf("%s: open %v, equal %v", sql, now.Open(base), now.Equal(base))
		}
		if _, err := other.Exec(t.Context(), "ROLLBACK"); err != nil {
			t.Fatal(err)
		}
		other.Close(context.Background())
		if now := currentCatalog(t, c, conn); now.Open(base) || !now.Equal(base) {
			t.Errorf("%s: open after the rollback", sql)
		}
	}
}

// TestCommitWaitingForAStandbyLeavesTheCatalogOpen alters the publication in a commit that can be decoded already, but is not visible yet.
func TestCommitWaitingForAStandbyLeavesTheCatalogOpen(t *testing.T) {
	pg := testkit.Postgres(t)
	c, conn := newCatalogConfig(t, pg)
	base := currentCatalog(t, c, conn)
	testkit.SynchronousStandby(t, c.URL, "absent")
	altering := testkit.Connect(t, c.URL+applicationName(c.URL, "altering"))
	done := make(chan error, 1)
	go func() {
		_, err := altering.Exec(context.Background(), `ALTER PUBLICATION tidegate SET (publish = 'update')`)
		done <- err
	}()
	testkit.Eventually(t, patience, func() bool {
		return testkit.Value[int](t, c.URL, `SELECT count(*)::int FROM pg_stat_activity WHERE application_name = 'altering' AND wait_event = 'SyncRep'`) == 1
	}, "the commit waits")
	if now := currentCatalog(t, c, conn); !now.Open(base) || !now.Equal(base) {
		t.Fatalf("open %v, equal %v", now.Open(base), now.Equal(base))
	}
	testkit.SynchronousStandby(t, c.URL, "")
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if now := currentCatalog(t, c, conn); now.Open(base) || base.Compare(now) == nil {
		t.Fatal("the visible change is not reported as drift")
	}
}

// A newly configured table has no earlier state to compare with, and a table that was removed from
// the configuration is not checked. A different publication may have left out any row.
func TestOnlyConfiguredTablesAreCompared(t *testing.T) {
	c, conn := newCatalogConfig(t, testkit.SharedPostgres(t))
	both := currentCatalog(t, c, conn)
	if both.Only([]string{"public.other"}) != nil {
		t.Error("a table that was not read has an earlier state")
	}
	testkit.Exec(t, c.URL, `ALTER PUBLICATION tidegate DROP TABLE parted; ALTER PUBLICATION tidegate ADD TABLE parted;
		CREATE PUBLICATION another FOR TABLE outbox, parted WITH (publish = 'insert', publish_via_partition_root = true)`)
	now := currentCatalog(t, c, conn)
	if outbox := both.Only([]string{"public.outbox"}); outbox.Compare(now) != nil || outbox.Equal(now) {
		t.Errorf("a change of another table counts as drift: %v", outbox.Compare(now))
	}
	var drift *DriftError
	if err := both.Compare(now); !errors.As(err, &drift) || drift.Object != "table public.parted" {
		t.Errorf("got %v", err)
	}
	c.Publication = "another"
	if err := now.Compare(currentCatalog(t, c, conn)); !errors.As(err, &drift) || !strings.Contains(err.Error(), "it replaces publication tidegate") {
		t.Errorf("another publication: %v", err)
	}
}

func TestInvalidCatalogIsRefused(t *testing.T) {
	for _, data := range []string{`{}`, `[]`, `{"at":"2026-11-30T00:00:00Z","lsn":"0/1"}`, `{"at":"2026-11-30T00:00:00Z","lsn":"1","publication":{"name":"p","oid":1}}`} {
		var c Catalog
		if err := json.Unmarshal([]byte(data), &c); err == nil {
			t.Errorf("%s is %+v", data, c)
		}
	}
}

// PostgreSQL does not record that a partition was unlogged earlier. So a check that finds one must mark the table permanently.
func TestTableSeenUnloggedStaysMarked(t *testing.T) {
	c, conn := newCatalogConfig(t, testkit.SharedPostgres(t))
	base := currentCatalog(t, c, conn)
	testkit.Exec(t, c.URL, `ALTER TABLE parted_1 SET UNLOGGED`)
	marked := reloaded(t, base.Marked(currentCatalog(t, c, conn)))
	testkit.Exec(t, c.URL, `ALTER TABLE parted_1 SET LOGGED`)
	now := currentCatalog(t, c, conn)
	var drift *DriftError
	if err := marked.Compare(now); !errors.As(err, &drift) || !strings.Contains(err.Error(), "is unlogged, or was") {
		t.Errorf("got %v", err)
	}
	if err := base.Compare(now); err != nil || !marked.Only([]string{"public.outbox"}).Equal(now.Only([]string{"public.outbox"})) {
		t.Errorf("other tables are marked too, or the catalog shows the change by itself: %v", err)
	}
}

// PostgreSQL does not let a table become unlogged while a publication names it, so no check is needed for that.
func TestPublishedTableCannotBecomeUnlogged(t *testing.T) {
	c, conn := newCatalogConfig(t, testkit.SharedPostgres(t))
	if _, err := conn.Exec(t.Context(), `ALTER TABLE outbox SET UNLOGGED`); err == nil || !strings.Contains(err.Error(), "publication") {
		t.Fatalf("publication %s: got %v", c.Publication, err)
	}
}

func TestEveryFactOfASavedCatalogCounts(t *testing.T) {
	const saved = `{"at":"2026-11-30T00:00:00Z","lsn":"0/1","publication":{"name":"p","oid":11,"xmin":"12"},"tables":{
"public.a":{"oid":21,"persistence":"22","children":"23","covers":[]},
"public.b":{"oid":31,"persistence":"32","children":"33","covers":[{"oid":34,"xmin":"35"}]}}}`
	read := func(text string) *Catalog {
		var c Catalog
		err := json.Unmarshal([]byte(text), &c)
		if err != nil {
			t.Fatal(err)
		}
		return reloaded(t, &c)
	}

	before := read(saved)
	for _, fact := range []string{`"name":"p`, ":11", `"12`, ":21", `"22`, `"23`, ":31", `"32`, `"33`, ":34", `"35`, "public.b"} {
		now := read(strings.Replace(saved, fact, fact+"0", 1))
		if before.Equal(now) || before.Compare(now) == nil {
			t.Errorf("a change of %s is no drift", fact)
		}
	}

	marked := before.Marked(read(strings.ReplaceAll(saved, `"persistence":"`, `"persistence":"u`)))
	for _, table := range before.Names() {
		if marked.Only([]string{"public.new", table}).Compare(before) == nil {
			t.Errorf("%s was unlogged, and is not marked", table)
		}
	}
}

func TestACommitThatTheSnapshotMayLackLeavesTheCatalogOpen(t *testing.T) {
	now := &Catalog{ended: []string{"locked", "altered"}}
	for before, want := range map[*Catalog]bool{nil: true, {ended: []string{"locked"}}: true, {ended: []string{"locked", "other"}}: true, now: false} {
		if got := now.Open(before); got != want {
			t.Errorf("after %+v: got %v", before, got)
		}
	}
}

// Planning takes most of the time of a drift check, which runs once a second.
func TestRepeatedReadsOfTheCatalogShareOnePlan(t *testing.T) {
	c, conn := newCatalogConfig(t, testkit.SharedPostgres(t))
	// PostgreSQL 13 does not count the uses of a plan.
	const query = `SELECT coalesce(sum(coalesce((to_jsonb(p) ->> 'generic_plans')::int, $1)), 0)::int FROM pg_prepared_statements p`
	for reused := range 4 {
		currentCatalog(t, c, conn)
		var got int
		if err := conn.QueryRow(t.Context(), query, reused).Scan(&got); err != nil || got != reused {
			t.Fatalf("after %d reads, %d have used a kept plan (%v); want %d", reused+1, got, err, reused)
		}
	}
}

func TestCatalogTakesNamesAsText(t *testing.T) {
	c, conn := newCatalogConfig(t, testkit.SharedPostgres(t))
	const name = `it's \ 100%s $1`
	testkit.Exec(t, c.URL, `CREATE TABLE "`+name+`" (id int); CREATE PUBLICATION "`+name+`" FOR TABLE "`+name+`"`)
	c.Publication = name
	c.Tables = []string{"public." + name}
	for range 2 {
		if table := currentCatalog(t, c, conn).tables["public."+name]; table == nil || len(table.covers) != 1 {
			t.Fatalf("table = %+v; want it in the publication", table)
		}
	}
	c.Tables = nil
	if names := currentCatalog(t, c, conn).Names(); len(names) != 0 {
		t.Errorf("tables = %q; want none", names)
	}
}
