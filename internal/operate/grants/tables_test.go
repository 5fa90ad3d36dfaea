package grants_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// TestScriptNeverBreaksUpdatesOfATable runs one script on a table that is created again and again.
func TestScriptNeverBreaksUpdatesOfATable(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	const role, plain = "tables_reader", "CREATE TABLE @ (id int PRIMARY KEY, n int)"
	named := strings.NewReplacer("@", `"A $$ pier's %s"`).Replace
	const parts = plain + " PARTITION BY LIST (id); CREATE TABLE a_part PARTITION OF @ DEFAULT"
	const tenants = "; ALTER TABLE @ ALTER n SET NOT NULL, ADD UNIQUE (n, id)"
	conn, version := testkit.Connect(t, url), testkit.Value[int](t, url, "SELECT current_setting('server_version_num')::int / 10000")
	for _, c := range []struct {
		sql, want string // the replica identities, or a part of the error
		from18    string // replaces want from PostgreSQL 18 on
		entry     string // further keys of the table
		since     int
		busy      bool
	}{
		{sql: plain, want: "f", from18: "d"},
		{sql: plain, busy: true, want: "lock timeout", from18: "d"},
		{sql: plain, entry: "geometry: geom", want: "f"},
		{sql: plain, entry: "only: {n: 1}", want: "f"},
		{sql: parts, entry: "only: {id: 1, n: null}, geometry: none", want: "ff"},
		{sql: plain, entry: "only: {id: [1, 2]}", want: "f", from18: "d"},
		{sql: plain + "; ALTER TABLE @ REPLICA IDENTITY NOTHING", want: "f", from18: "d"},
		{sql: plain + tenants, entry: "key: [id, n]", want: "f", from18: "i"},
		{sql: parts + tenants, entry: "key: [id, n]", want: "ff", from18: "ii"},
		{sql: parts + "; ALTER TABLE @ REPLICA IDENTITY FULL", want: "ff"},
		{sql: plain + "; ALTER TABLE @ ALTER n SET NOT NULL, ADD UNIQUE (n); CREATE PUBLICATION filtered FOR TABLE @ WHERE (id > 0)", entry: "key: n", since: 15, want: "f"},
		{sql: plain + "; ALTER TABLE @ REPLICA IDENTITY FULL", busy: true, want: "f"},
		{sql: "CREATE TABLE @ (id int NOT NULL UNIQUE, n int, g int GENERATED ALWAYS AS (n) STORED)", entry: "key: id", want: "f", from18: "i"},
		{sql: parts, want: "ff", from18: "dd"},
		{sql: "CREATE TABLE @ (id int, n int)", want: "no usable key"},
		{sql: plain + "; CREATE TABLE a_child (PRIMARY KEY (id)) INHERITS (@)", want: "inherited from"},
		{sql: plain + "; CREATE PUBLICATION other FOR TABLE @ (id, n)", since: 15, want: "d"},
		{sql: plain + "; ALTER TABLE @ ADD g int GENERATED ALWAYS AS (n)", since: 18, want: "d"},
		{sql: plain + "; ALTER TABLE @ ADD g int GENERATED ALWAYS AS (n), REPLICA IDENTITY FULL", since: 18, want: "virtual generated column g"},
	} {
		if version < c.since {
			continue
		}
		if version >= 18 && c.from18 != "" {
			c.want = c.from18
		}
		sql := script(t, load(t, "postgres: {url: '"+url+"'}\ntables: [{table: \"public.A $$ pier's %s\", columns: [n], "+c.entry+"}]"), grants.SQLOptions{Role: role})
		testkit.Exec(t, url, named("DROP TABLE IF EXISTS @ CASCADE; "+c.sql))
		application := testkit.Connect(t, url)
		if c.busy {
			if _, err := application.Exec(t.Context(), named("BEGIN; INSERT INTO @ VALUES (2, 2)")); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := conn.Exec(t.Context(), sql+sql); err != nil {
			if len(c.want) <= 2 || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: %v", c.sql, err)
			}
		} else if got := testkit.Value[string](t, url, `SELECT coalesce(string_agg(relreplident::text, ''), '') FROM pg_class, pg_publication_rel, pg_publication p
			WHERE relkind IN ('r', 'p') AND relnamespace = 'public'::regnamespace AND p.oid = prpubid AND pubname = 'tidegate_tables'
			AND has_table_privilege($1, prrelid, 'SELECT') AND NOT has_table_privilege($1, prrelid, 'INSERT, UPDATE, DELETE')`, role); got != c.want {
			t.Errorf("%s: published with identity %q, want %s", c.sql, got, c.want)
		}
		if _, err := application.Exec(t.Context(), named("INSERT INTO @ VALUES (1, 1); UPDATE @ SET n = 1; DELETE FROM @; COMMIT")); err != nil {
			t.Fatalf("%s: %v", c.sql, err)
		}
	}
}
