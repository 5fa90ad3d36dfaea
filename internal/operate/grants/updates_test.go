package grants_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const hasUpdates = "SELECT pubupdate FROM pg_publication WHERE pubname = 'tidegate'"

// publishOutboxes runs the script for some tables.
func publishOutboxes(t *testing.T, url string, tables ...string) {
	t.Helper()
	config := "postgres: {url: '" + url + "'}\nsource: {name: app}\noutboxes:\n"
	for _, table := range tables {
		config += "  - {table: '" + table + "', subject: 'a.{aggregate_id}'}\n"
	}
	role := testkit.Value[string](t, url, "SELECT current_database() || '_bridge'")
	testkit.Exec(t, url, script(t, load(t, config), grants.SQLOptions{Role: role}))
}

// wantUpdatesWork updates a column in each table and partition. PostgreSQL checks the replica identity even if there is no row.
func wantUpdatesWork(t *testing.T, url string) {
	t.Helper()
	const updates = `SELECT format('UPDATE %s SET %I = DEFAULT WHERE false', c.oid::regclass, min(attname::text)) FROM pg_class c
		JOIN pg_attribute ON attrelid = c.oid AND attnum > 0 AND NOT attisdropped WHERE relkind = 'r' AND c.oid >= 16384 GROUP BY c.oid`
	for _, sql := range testkit.Column[string](t, url, updates) {
		testkit.Exec(t, url, sql)
	}
}

func TestOnlyAPublicationOfKeyedOutboxesHasUpdates(t *testing.T) {
	const keyed = "CREATE TABLE outbox (id int PRIMARY KEY)"
	for name, c := range map[string]struct {
		before, after string
		want          bool
	}{
		"key":                  {before: keyed, want: true},
		"new partition":        {keyed + " PARTITION BY LIST (id)", "CREATE TABLE part PARTITION OF outbox DEFAULT", true},
		"no key":               {before: "CREATE TABLE outbox (id int UNIQUE)"},
		"deferrable key":       {before: "CREATE TABLE outbox (id int PRIMARY KEY DEFERRABLE)"},
		"generated key":        {before: "CREATE TABLE outbox (n int, id int GENERATED ALWAYS AS (n) STORED PRIMARY KEY)"},
		"no identity":          {before: keyed + "; ALTER TABLE outbox REPLICA IDENTITY NOTHING"},
		"child without a key":  {before: keyed + "; CREATE TABLE child () INHERITS (outbox)"},
		"key of a partition":   {before: "CREATE TABLE outbox (id int) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF outbox (PRIMARY KEY (id)) DEFAULT"},
		"existing publication": {before: keyed + "; CREATE PUBLICATION tidegate FOR TABLE outbox WITH (publish = 'insert', publish_via_partition_root)"},
	} {
		t.Run(name, func(t *testing.T) {
			url := testkit.SharedPostgres(t).PlainDatabase(t)
			testkit.Exec(t, url, c.before)
			publishOutboxes(t, url, "public.outbox")
			testkit.Exec(t, url, c.after)
			if got := testkit.Value[bool](t, url, hasUpdates); got != c.want {
				t.Errorf("the publication has updates: %t", got)
			}
			wantUpdatesWork(t, url)
		})
	}
}

func TestAnAddedOutboxWithoutAKeyCanStillBeUpdated(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE outbox (id int PRIMARY KEY); CREATE TABLE plain (id int); CREATE TABLE parted (id int) PARTITION BY LIST (id)")
	testkit.Exec(t, url, "CREATE TABLE empty (id int) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF parted DEFAULT")
	publishOutboxes(t, url, "public.outbox")
	publishOutboxes(t, url, "public.outbox", "public.plain", "public.parted", "public.empty")
	testkit.Exec(t, url, "CREATE TABLE later PARTITION OF empty DEFAULT")
	wantUpdatesWork(t, url)
	if got := testkit.Value[string](t, url, "SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_publication_tables"); got != "outbox plain" {
		t.Errorf("the publication has %s", got)
	}
}

func TestTheOutboxesOfFrameworksCanStillBeUpdated(t *testing.T) {
	files, _ := filepath.Glob("../../../test/outboxes/testdata/*.sql")
	if len(files) == 0 {
		t.Fatal("no files")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			sql, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			url := testkit.SharedPostgres(t).Database(t)
			testkit.Exec(t, url, string(sql))
			publishOutboxes(t, url, testkit.Column[string](t, url, `SELECT nspname || '.' || relname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
				WHERE relkind IN ('r', 'p') AND NOT relispartition AND c.oid >= 16384 AND relname <> 'spatial_ref_sys'`)...)
			wantUpdatesWork(t, url)
		})
	}
}
