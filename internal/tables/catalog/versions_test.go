package catalog_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestVersionChangesWithTheCatalogAndNotWithRows(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TYPE state AS ENUM ('a'); CREATE TABLE other (id int PRIMARY KEY);
		CREATE TABLE t (id int PRIMARY KEY, s state, n int) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF t DEFAULT; CREATE PUBLICATION pub FOR TABLE t`)
	conn := testkit.Connect(t, url)
	read := func() catalog.Versions {
		v, err := catalog.ReadVersions(t.Context(), conn, []string{"public.t", "public.other", "public.missing"})
		if err != nil || v.Tables[2] != "" || v.OIDs[1] == 0 {
			t.Fatalf("got %+v, %v", v, err)
		}
		return v
	}
	for _, c := range []struct {
		sql        string
		own, other bool
	}{
		{sql: "INSERT INTO t VALUES (1, 'a', 1); INSERT INTO other VALUES (1); CREATE TABLE third (id int)"},
		{sql: "ALTER TABLE t RENAME n TO m", own: true},
		{sql: "ALTER TABLE t ALTER m SET NOT NULL", own: true},
		{sql: "GRANT SELECT (m) ON t TO PUBLIC", own: true},
		{sql: "ALTER TABLE part REPLICA IDENTITY FULL", own: true},
		{sql: "TRUNCATE part", own: true},
		{sql: "ALTER TABLE t DROP CONSTRAINT t_pkey", own: true},
		{sql: "ALTER TABLE t DETACH PARTITION part", own: true},
		{sql: "ALTER TYPE state RENAME VALUE 'a' TO 'b'", own: true, other: true},
		{sql: "ALTER PUBLICATION pub DROP TABLE t; ALTER PUBLICATION pub ADD TABLE t", own: true, other: true},
		{sql: "ALTER PUBLICATION pub SET (publish = 'insert')", own: true, other: true},
		{sql: "DROP TABLE t", own: true, other: true},
	} {
		before := read()
		testkit.Exec(t, url, c.sql)
		if now := read(); (now.Tables[0] != before.Tables[0]) != c.own || (now.Tables[1] != before.Tables[1]) != c.other {
			t.Errorf("%s: from %v to %v", c.sql, before.Tables, now.Tables)
		}
	}
}
