package pgcatalog_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestStreamedTablesAreThoseThatPostgreSQLLists(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE SCHEMA s; CREATE TABLE plain (id int); CREATE TABLE child () INHERITS (plain); CREATE TABLE s.own (id int);
		CREATE UNLOGGED TABLE s.unlogged (id int); CREATE VIEW s.view AS SELECT 1;
		CREATE TABLE root (id int) PARTITION BY LIST (id); CREATE TABLE leaf PARTITION OF root FOR VALUES IN (1);
		CREATE TABLE s.middle PARTITION OF root DEFAULT PARTITION BY LIST (id); CREATE TABLE deep PARTITION OF s.middle DEFAULT`)
	members := []string{"TABLE ONLY plain", "TABLE child", "TABLE s.own", "TABLE root", "TABLE leaf", "TABLE s.middle", "TABLE deep"}
	version := testkit.Value[int](t, url, "SELECT current_setting('server_version_num')::int / 10000")
	if version >= 15 {
		members = append(members, "TABLES IN SCHEMA s", "TABLES IN SCHEMA public")
	}
	random := rand.New(rand.NewPCG(1, 0))
	for n := range 40 {
		sql := fmt.Sprintf("CREATE PUBLICATION p FOR ALL TABLES WITH (publish_via_partition_root = %v);", n%2 == 0)
		if n > 1 {
			sql = fmt.Sprintf("CREATE PUBLICATION p WITH (publish_via_partition_root = %v);", n%2 == 0)
			for _, i := range random.Perm(len(members))[:random.IntN(4)] {
				sql += "ALTER PUBLICATION p ADD " + members[i] + ";"
			}
		}
		if version >= 19 && n%3 == 2 {
			roots := []string{"TABLE ONLY plain", "TABLE child", "TABLE s.own", "TABLE root"}
			random.Shuffle(len(roots), func(i, j int) { roots[i], roots[j] = roots[j], roots[i] })
			sql = fmt.Sprintf("CREATE PUBLICATION p FOR ALL TABLES EXCEPT (%s) WITH (publish_via_partition_root = %v);",
				strings.Join(roots[:1+random.IntN(3)], ", "), n%2 == 0)
		}
		testkit.Exec(t, url, "DROP PUBLICATION IF EXISTS p;"+sql)
		// Older servers also list a partition whose changes they send as those of an ancestor.
		want := testkit.Value[string](t, url, `WITH listed AS (SELECT format('%I.%I', schemaname, tablename)::regclass AS id FROM pg_publication_tables)
			SELECT ARRAY(SELECT DISTINCT id FROM listed l WHERE NOT EXISTS (SELECT FROM pg_partition_ancestors(l.id) a WHERE a <> l.id AND a IN (TABLE listed)) ORDER BY id)::text`)
		got := testkit.Value[string](t, url, "SELECT ARRAY(SELECT id::regclass FROM pg_publication p, LATERAL ("+pgcatalog.Streamed("p")+") t ORDER BY 1)::text")
		odd := testkit.Value[string](t, url, "SELECT ARRAY(SELECT relname FROM pg_publication p, pg_class c WHERE relkind IN ('r', 'p') AND relpersistence = 'p' AND c.oid >= 16384 AND "+
			pgcatalog.Holds("p", "c.oid")+" <> (c.oid IN ("+pgcatalog.Held("p")+")))::text")
		if got != want || odd != "{}" {
			t.Errorf("%s\ngot %s, want %s; Holds and Held differ in %s", sql, got, want, odd)
		}
	}
}
