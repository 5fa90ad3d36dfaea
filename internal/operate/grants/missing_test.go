package grants_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// directGrants lists what the roles whose names begin with $1 were granted on table t.
const directGrants = `SELECT coalesce(string_agg(concat_ws(' ', privilege_type, name), ', ' ORDER BY privilege_type, name NULLS FIRST), '') FROM (
	SELECT NULL AS name, (aclexplode(relacl)).* FROM pg_class WHERE oid = 't'::regclass
	UNION ALL SELECT attname, (aclexplode(attacl)).* FROM pg_attribute WHERE attrelid = 't'::regclass) AS granted
	WHERE starts_with(grantee::regrole::text, $1)`

func TestScriptAddsOnlyWhatIsMissing(t *testing.T) {
	const (
		table    = "tables: [{table: public.t, columns: [name]%s}]"
		feature  = "outboxes: [{table: public.outbox, kind: feature, feature: {table: public.t%s}}]"
		outbox   = "outboxes: [{table: public.t, subject: a.x}]\n"
		polled   = "source: {kind: poll}\n" + outbox
		viaGroup = "GRANT SELECT, UPDATE, DELETE ON t TO group_of_@"
	)
	url := testkit.SharedPostgres(t).Database(t)
	testkit.Exec(t, url, "CREATE TABLE outbox (seq int, feature_id int, published_at timestamptz)")

	for i, c := range []struct{ config, before, want string }{
		{fmt.Sprintf(table, ""), "", "SELECT"},
		{fmt.Sprintf(table, ""), viaGroup, ""},
		{fmt.Sprintf(table, ""), "GRANT SELECT (id, geom, name) ON t TO group_of_@", ""},
		{fmt.Sprintf(table, ""), "GRANT SELECT (name) ON t TO @", "SELECT id, SELECT name"},
		{fmt.Sprintf(table, ""), "GRANT SELECT (name) ON t TO PUBLIC", "SELECT"},
		{fmt.Sprintf(table, ""), "GRANT SELECT ON t TO PUBLIC", "SELECT"},
		{outbox, "GRANT SELECT ON t TO PUBLIC", "SELECT"},
		{fmt.Sprintf(table, ", geometry: geom"), "GRANT SELECT (id) ON t TO @", "SELECT geom, SELECT id, SELECT name"},
		{fmt.Sprintf(table, ", geometry: none, key: version, only: {state: 1}"), "GRANT SELECT (name) ON t TO @", "SELECT name, SELECT state, SELECT version"},
		{fmt.Sprintf(feature, ""), "", "SELECT"},
		{fmt.Sprintf(feature, ""), "GRANT SELECT (id, version, geom) ON t TO @", "SELECT geom, SELECT id, SELECT version"},
		{fmt.Sprintf(feature, ", properties: [name, absent]"), "GRANT SELECT (id) ON t TO @", "SELECT geom, SELECT id, SELECT name, SELECT version"},
		{outbox, "GRANT SELECT (id) ON t TO @", "SELECT, SELECT id"},
		{outbox + "retention: {keep: 192h}", viaGroup, ""},
		{polled, viaGroup, ""},
		{polled, "GRANT SELECT ON t TO @", "SELECT, UPDATE published_at"},
		{polled + "poll: {published: delete}", viaGroup, ""},
	} {
		role := fmt.Sprintf("narrow_%02d", i)
		testkit.Exec(t, url, strings.ReplaceAll(`DROP TABLE IF EXISTS t;
			CREATE TABLE t (id int PRIMARY KEY, version int NOT NULL UNIQUE, geom geometry, name text, state int, published_at timestamptz, iban text);
			CREATE ROLE group_of_@; CREATE ROLE @_maintain IN ROLE group_of_@; CREATE ROLE @ IN ROLE group_of_@; `+c.before, "@", role))
		testkit.Exec(t, url, script(t, load(t, "postgres: {url: '"+url+"'}\n"+c.config), grants.SQLOptions{Role: role}))

		got := testkit.Value[string](t, url, directGrants, role)
		if got != c.want {
			t.Errorf("%s\nafter %q, the roles have %q, want %q", c.config, c.before, got, c.want)
		}
	}
}

// TestScriptAsksTheOwnerOnlyForTheMissingColumn: the role that runs the script owns the outbox, but not the feature table.
func TestScriptAsksTheOwnerOnlyForTheMissingColumn(t *testing.T) {
	url := testkit.SharedPostgres(t).Database(t)
	testkit.Exec(t, url, `CREATE ROLE asks_bridge LOGIN; CREATE ROLE asks_app;
		CREATE TABLE outbox (seq int, feature_id int, published_at timestamptz); ALTER TABLE outbox OWNER TO asks_app; GRANT CREATE ON SCHEMA public TO asks_app;
		CREATE TABLE t (id int, version int, geom geometry, name text, iban text); GRANT SELECT (id, version, geom) ON t TO asks_bridge`)
	c := load(t, "postgres: {url: '"+url+"'}\nsource: {kind: poll}\n"+
		"outboxes: [{table: public.outbox, kind: feature, feature: {table: public.t, properties: [name]}}]")

	_, err := testkit.Connect(t, url).Exec(t.Context(), "SET ROLE asks_app;\n"+script(t, c, grants.SQLOptions{Role: "asks_bridge"}))
	stop, isStop := errors.AsType[*pgconn.PgError](err)
	if !isStop || !strings.HasSuffix(stop.Hint, "again:\nGRANT SELECT (name) ON public.t TO asks_bridge;") {
		t.Errorf("the script ends with %#v", err)
	}
}

func TestScriptSparesUpdatesOfAnOutboxInAnExistingPublication(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE keyless (id int); CREATE TABLE keyed (id int PRIMARY KEY); INSERT INTO keyless VALUES (1); CREATE PUBLICATION tidegate")
	c := load(t, "postgres: {url: '"+url+"'}\nsource: {name: app}\noutboxes: [{table: public.keyless, subject: a.x}, {table: public.keyed, subject: b.x}]\n")
	testkit.Exec(t, url, script(t, c, grants.SQLOptions{Role: "spares"}))

	testkit.Exec(t, url, "UPDATE keyless SET id = 2")
	if got := testkit.Value[string](t, url, "SELECT string_agg(tablename, ' ') FROM pg_publication_tables"); got != "keyed" {
		t.Errorf("published are %s", got)
	}
}
