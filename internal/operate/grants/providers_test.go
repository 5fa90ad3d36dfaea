package grants_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestRoleLacksTheSuffixByWhichAServiceRoutes(t *testing.T) {
	for _, c := range []struct{ login, provider, role, want string }{
		{"a.b7x2@x.horizon.psdb.cloud", "", "", "a"},
		{"a.b.ref@aws-1.pooler.supabase.com", "", "", "a.b"},
		{"a.b7x2@localhost", "planetscale", "", "a"},
		{"a.b7x2@localhost", "", "a", "a"},
		{"a.b@db.ref.supabase.co", "supabase", "", "a.b"},
		{"a.b@localhost", "supabase", "a.b", "a.b"},
		{"a.b@localhost", "", "", "a.b"},
	} {
		cfg := load(t, "postgres: {url: 'postgres://"+c.login+"/app?sslmode=require', password: "+grants.NewPassword()+"}")
		sql := script(t, cfg, grants.SQLOptions{Provider: c.provider, Role: c.role})
		if !strings.Contains(sql, `CREATE ROLE "`+c.want+`" LOGIN REPLICATION PASSWORD`) {
			t.Errorf("%+v: the script does not create that role with its password", c)
		}
	}
}

// TestFirstStopNamesAllThatTheScriptNeeds: the owner of the table may neither create a publication nor grant the schema.
func TestFirstStopNamesAllThatTheScriptNeeds(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE ROLE stop_admin LOGIN CREATEROLE; CREATE ROLE stop_app LOGIN; CREATE ROLE stop_dba LOGIN; CREATE ROLE stop_bridge LOGIN REPLICATION;
		DO $$ BEGIN EXECUTE format('ALTER DATABASE %I OWNER TO stop_admin', current_database()); END $$;
		CREATE SCHEMA shop AUTHORIZATION stop_dba; GRANT USAGE ON SCHEMA shop TO stop_app, stop_admin;
		CREATE TABLE shop.outbox (id int); ALTER TABLE shop.outbox OWNER TO stop_app`)
	as := func(role string) string { return strings.Replace(url, "://postgres@", "://"+role+"@", 1) }
	cfg := load(t, "postgres: {url: '"+as("stop_bridge")+"'}\nsource: {name: app}\noutboxes: [{table: shop.outbox, subject: a.x}]")
	sql := script(t, cfg, grants.SQLOptions{Provider: "self"})

	_, err := testkit.Connect(t, as("stop_admin")).Exec(t.Context(), sql)
	stop, isStop := errors.AsType[*pgconn.PgError](err)
	if !isStop || !strings.HasPrefix(stop.Hint, "Run this script again as stop_app,") {
		t.Fatalf("the first run: %#v", err)
	}

	for _, need := range strings.Split(stop.Hint, "The script also needs this from role ")[1:] {
		role, statements, _ := strings.Cut(need, ":")
		testkit.Exec(t, as(role), statements)
	}
	testkit.Exec(t, as("stop_app"), sql)
}
