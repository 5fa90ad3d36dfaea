package catalog_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/tables/catalog"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestUnsafeTableIsRefusedWithTheSQLThatFixesIt(t *testing.T) {
	const (
		plain  = "CREATE TABLE @ (id int PRIMARY KEY, name text); "
		parted = "CREATE TABLE @ (id int PRIMARY KEY, name text) PARTITION BY RANGE (id); "
		part   = "CREATE TABLE part PARTITION OF @ DEFAULT; "
		row    = "INSERT INTO @ VALUES (7); "
		layer  = plain + "ALTER TABLE @ ADD geom geometry; "
	)
	only := map[string][]string{"state": {"listed"}}
	conn := testkit.Connect(t, testkit.SharedPostgres(t).Database(t))
	for _, c := range []struct {
		sql, key, geometry, seen string
		only                     map[string][]string
		advice                   bool // the fix is no SQL
	}{
		{sql: "CREATE TABLE @ (id int, name text)", seen: "no primary key"},
		{sql: plain + "ALTER TABLE @ REPLICA IDENTITY NOTHING", seen: "no replica identity"},
		{sql: parted + part + "ALTER TABLE part REPLICA IDENTITY NOTHING", seen: "part has no replica identity"},
		{sql: plain + "ALTER TABLE @ ADD UNIQUE (name), REPLICA IDENTITY FULL", key: "name", seen: "may be NULL"},
		{sql: plain + "ALTER TABLE @ ALTER name SET NOT NULL, REPLICA IDENTITY FULL; CREATE UNIQUE INDEX ON @ (name) WHERE id > 0", key: "name", seen: "no unique index"},
		{sql: plain + "ALTER TABLE @ ALTER name SET NOT NULL, ADD UNIQUE (name) INCLUDE (id)", key: "name", seen: "does not include the key"},
		{sql: "CREATE TABLE @ (id int PRIMARY KEY DEFERRABLE, name text); ALTER TABLE @ REPLICA IDENTITY FULL", seen: "deferrable"},
		{sql: `CREATE COLLATION anycase (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
			CREATE TABLE @ (id int, name text COLLATE anycase NOT NULL); CREATE UNIQUE INDEX ON @ (name COLLATE "C"); ALTER TABLE @ REPLICA IDENTITY FULL`, key: "name", seen: "another collation"},
		{sql: "CREATE SCHEMA hidden; CREATE TYPE hidden.code AS ENUM ('a', 'b'); CREATE TABLE @ (id int, name hidden.code PRIMARY KEY)", seen: "may not use schema hidden"},
		{sql: "CREATE TABLE @ (id int, name text, PRIMARY KEY (name, id))", key: "name", seen: "(name) has no unique index"},
		{sql: layer, seen: "has no place"},
		{sql: parted + part + row + "ALTER TABLE @ ADD g geography, REPLICA IDENTITY FULL", seen: "part has a geometry"},
		{sql: plain + "ALTER TABLE @ SET UNLOGGED", seen: "unlogged"},
		{sql: parted + part + row + "ALTER TABLE part SET UNLOGGED", seen: "part is unlogged"},
		{sql: plain + "CREATE TABLE child () INHERITS (@)", seen: "child inherits", advice: true},
		{sql: plain + "REVOKE SELECT ON @ FROM shape_reader; GRANT SELECT (id) ON @ TO shape_reader", seen: "may not read column name"},
		{sql: plain + "ALTER TABLE @ ENABLE ROW LEVEL SECURITY", seen: "row security"},
		{sql: plain + "ALTER TABLE @ ADD state text", only: only, seen: "is filtered by a column outside its key"},
		{sql: parted + part + row + "ALTER TABLE @ ADD state text, REPLICA IDENTITY FULL", only: only, seen: "part is filtered by"},
		{
			sql:  plain + "ALTER TABLE @ ADD state text, REPLICA IDENTITY FULL; REVOKE SELECT ON @ FROM shape_reader; GRANT SELECT (id, name) ON @ TO shape_reader",
			only: only, seen: "may not read column state",
		},
		{sql: plain, only: only, seen: "no column state", advice: true},
		{sql: plain + "ALTER TABLE @ ADD state int", only: only, seen: "state cannot be compared", advice: true},
		{seen: "does not exist", advice: true},
		{sql: "CREATE VIEW @ AS SELECT 1 AS id", seen: "is a view", advice: true},
		{sql: "CREATE FOREIGN DATA WRAPPER w; CREATE SERVER s FOREIGN DATA WRAPPER w; CREATE FOREIGN TABLE @ () SERVER s", seen: "foreign table", advice: true},
		{sql: plain + testkit.CitusCatalog + "INSERT INTO pg_dist_partition VALUES ($$@$$)", seen: "Citus", advice: true},
		{sql: plain + "ALTER TABLE @ DROP name", seen: "no column name", advice: true},
		{sql: layer + "ALTER TABLE @ ADD g geography", seen: "several geometry columns", advice: true},
		{sql: layer, geometry: "name", seen: "no geometry or geography column name", advice: true},
		{sql: "CREATE TABLE @ (name text NOT NULL UNIQUE) PARTITION BY LIST (name)", key: "name", seen: "a new partition", advice: true},
		{sql: plain + "CREATE TABLE root (LIKE @) PARTITION BY LIST (id); ALTER TABLE root ATTACH PARTITION @ DEFAULT", seen: "published too", advice: true},
		{sql: plain + `ALTER TABLE @ DROP name; DO $$ BEGIN EXECUTE $q$ALTER TABLE @ ADD name int GENERATED ALWAYS AS (id) $q$ ||
			CASE WHEN current_setting('server_version_num') < '18' THEN 'STORED' ELSE 'VIRTUAL' END; END $$`, seen: "is generated", advice: true},
	} {
		t.Run(c.seen, func(t *testing.T) {
			exec := func(sql string) {
				t.Helper()
				if _, err := conn.Exec(t.Context(), strings.ReplaceAll(sql, "@", `"Pier's %s"`)); err != nil {
					t.Fatalf("%s: %v", sql, err)
				}
			}
			read := func() error {
				exec("SET LOCAL ROLE shape_reader")
				_, err := catalog.ReadShape(t.Context(), conn, "public.Pier's %s", []string{"name"}, strings.Fields(c.key), c.geometry, c.only, "public.root")
				return err
			}
			defer exec("ROLLBACK")
			exec("BEGIN; CREATE ROLE shape_reader; ALTER DEFAULT PRIVILEGES GRANT SELECT ON TABLES TO shape_reader; " + c.sql)
			var refused *slot.RefusedError
			err := read()
			if !errors.As(err, &refused) || !strings.Contains(refused.Seen, c.seen) || refused.Fix == "" {
				t.Fatalf("got %v", err)
			}
			if isSQL := !c.advice && sqlOf(t, refused.Fix, c.key) == refused.Fix; refused.FixIsSQL != isSQL {
				t.Errorf("%s: marked as SQL: %t", refused.Fix, !isSQL)
			}
			if c.advice {
				return
			}
			exec("RESET ROLE")
			if _, err := conn.Exec(t.Context(), sqlOf(t, refused.Fix, c.key)); err != nil {
				t.Fatalf("%s: %v", refused.Fix, err)
			}
			if err := read(); err != nil {
				t.Fatalf("after %s: %v", refused.Fix, err)
			}
			exec("RESET ROLE; CREATE PUBLICATION p FOR TABLE @; INSERT INTO @ VALUES (1, 'a'); UPDATE @ SET name = 'b'; DELETE FROM @")
		})
	}
}

// sqlOf returns the statements of a fix. From PostgreSQL 18 on, tidegate init --sql chooses the replica identity.
func sqlOf(t *testing.T, fix, key string) string {
	t.Helper()
	if !strings.Contains(fix, "tidegate init --sql") || strings.HasPrefix(fix, "SET ") {
		return fix
	}
	text := `{postgres: {url: "postgres://shape_reader@localhost/postgres"}, outboxes: [], tables: [{table: "public.Pier's %s", columns: [name], key: [` + key + `]}]}`
	cfg, _, err := config.Load(config.Options{File: "text", Text: text, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	script, err := grants.SQL(cfg, grants.SQLOptions{})
	if err != nil {
		t.Fatal(err)
	}
	return script
}

func TestShapeListsEachColumnOnce(t *testing.T) {
	url := testkit.SharedPostgres(t).Database(t)
	testkit.Exec(t, url, `CREATE DOMAIN place AS geometry(Point, 3857);
		CREATE TABLE t (a int, b int, hidden text, name text, at place, loose geometry(Point), PRIMARY KEY (b, a)); ALTER TABLE t REPLICA IDENTITY FULL`)
	conn := testkit.Connect(t, url)
	s, err := catalog.ReadShape(t.Context(), conn, "public.t", []string{"name", "a"}, nil, "at", nil)
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, c := range s.Columns {
		names = append(names, c.Name)
	}
	if got := fmt.Sprint(names, s.Key, s.Published, s.Geometry, s.Full); got != "[b a name at] [0 1] [2 1] 3 true" {
		t.Errorf("got %s", got)
	}
	r, err := catalog.ReadRelation(t.Context(), conn, "public.t")
	if err != nil || !slices.Equal(r.Names(func(a catalog.Attribute) bool { return a.NoSRID }), []string{"loose"}) {
		t.Errorf("columns without an SRID: %+v, %v", r, err)
	}
}
