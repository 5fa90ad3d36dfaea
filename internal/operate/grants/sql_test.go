package grants_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func load(t *testing.T, text string) *config.Config {
	t.Helper()
	file := filepath.Join(t.TempDir(), "tidegate.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, _, err := config.Load(config.Options{File: file, Environ: []string{}})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func script(t *testing.T, c *config.Config, o grants.SQLOptions) string {
	t.Helper()
	sql, err := grants.SQL(c, o)
	if err != nil {
		t.Fatal(err)
	}
	return sql
}

const oddConfig = `
source: {name: app}
slot: {publication: 'The $$ "publication"'}
outboxes:
  - {table: 'The Shop.out box', subject: 'a.{aggregate_id}'}
  - {table: "geo.user", kind: feature, subject: 'b.{feature_id}', feature: {table: "geo.Order's"}}
`

// isTrue returns the value of an SQL condition. ROLE in it stands for the role.
func isTrue(t *testing.T, url, role, what string) bool {
	t.Helper()
	return testkit.Value[bool](t, url, "SELECT "+strings.ReplaceAll(what, "ROLE", "'"+strings.ReplaceAll(role, "'", "''")+"'"))
}

func TestScriptGrantsOnlyWhatTheConfigurationNeeds(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.Database(t)
	testkit.Exec(t, url, `CREATE SCHEMA "The Shop"; CREATE SCHEMA geo; CREATE TABLE "The Shop"."out box" (id int); CREATE TABLE "The Shop".other (id int);
		CREATE TABLE geo."user" (id int); CREATE TABLE geo."Order's" (id int); CREATE TABLE geo.other (id int)`)
	c := load(t, oddConfig+"postgres: {url: '"+url+"'}\n")
	const role = `A "role" of $$ and 'more'`
	sql := script(t, c, grants.SQLOptions{Role: role})
	for range 2 {
		testkit.Exec(t, url, sql)
	}
	for what, want := range map[string]bool{
		"rolcanlogin AND rolreplication AND NOT (rolsuper OR rolcreaterole OR rolcreatedb OR rolbypassrls) FROM pg_roles WHERE rolname = ROLE": true,

		`has_table_privilege(ROLE, '"The Shop"."out box"', 'SELECT')`:                      true,
		`has_table_privilege(ROLE, '"The Shop"."out box"', 'INSERT, UPDATE, DELETE')`:      false,
		`has_table_privilege(ROLE, '"The Shop".other', 'SELECT')`:                          false,
		`has_table_privilege(ROLE, 'geo."user"', 'SELECT')`:                                true,
		`has_table_privilege(ROLE, 'geo."Order''s"', 'SELECT')`:                            true,
		`has_table_privilege(ROLE, 'geo.other', 'SELECT')`:                                 false,
		`has_schema_privilege(ROLE, 'geo', 'CREATE')`:                                      false,
		`has_database_privilege(ROLE, current_database(), 'CREATE')`:                       false,
		`to_regclass('public.outbox') IS NULL`:                                             true,
		`pg_has_role(ROLE, 'pg_monitor', 'USAGE')`:                                         false,
		`pubinsert AND NOT pubupdate AND NOT pubdelete AND pubviaroot FROM pg_publication`: true,

		`count(*) = 2 FROM pg_publication_tables WHERE pubname = 'The $$ "publication"'`: true,
	} {
		if got := isTrue(t, url, role, what); got != want {
			t.Errorf("%s is %v", what, got)
		}
	}
}

// TestLineBreakInANameStaysInsideTheComment: text after a line break in a name would be run as SQL, or as a psql command.
func TestLineBreakInANameStaysInsideTheComment(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE outbox (id int)")
	for _, lineBreak := range []string{"\n", "\r"} {
		c := load(t, "postgres: {url: '"+url+"'}\nsource: {name: app}\n")
		role := "evil" + lineBreak + `DROP TABLE outbox; -- \! id; $(id)`
		sql := script(t, c, grants.SQLOptions{Role: role})
		testkit.Exec(t, url, sql)
		if !isTrue(t, url, role, "has_table_privilege(ROLE, 'outbox', 'SELECT')") {
			t.Errorf("role %q has no privileges", role)
		}
		if copied := regexp.MustCompile(`(?m)^--.*(password|hostssl).*\$\(id\)`).FindString(sql); copied != "" {
			t.Errorf("a command to copy has the name unquoted: %s", copied)
		}
	}
}

// TestReplicationRoleReadsItsWholeDatabaseAndNoOther: with another output plugin, the role can read every table of its database.
// The printed lines for pg_hba.conf limit it to that database.
func TestReplicationRoleReadsItsWholeDatabaseAndNoOther(t *testing.T) {
	c := load(t, "postgres: {url: 'postgres://gate@localhost/app'}\n")
	sql := script(t, c, grants.SQLOptions{})
	var rules []string
	for _, m := range regexp.MustCompile(`(?m)^-- +(host\w* .*)$`).FindAllStringSubmatch(sql, -1) {
		rules = append(rules, strings.NewReplacer("hostssl", "host", "<address of tidegate>", "127.0.0.1/32", "scram-sha-256", "trust").Replace(m[1]))
	}
	pg := testkit.Postgres(t, testkit.HBA(append(rules, "host all,replication all all trust")...))
	testkit.Exec(t, pg.URL("postgres"), "CREATE DATABASE app")
	testkit.Exec(t, pg.URL("app"), "CREATE TABLE outbox (id int); CREATE TABLE secret (v text)")
	testkit.Exec(t, pg.URL("app"), sql)
	as := func(database string) string { return strings.Replace(pg.URL(database), "://postgres@", "://gate@", 1) }

	testkit.Exec(t, as("app"), "SELECT pg_create_logical_replication_slot('thief', 'test_decoding')")
	testkit.Exec(t, pg.URL("app"), "INSERT INTO secret VALUES ('hunter2')")
	if read := testkit.Value[string](t, as("app"), "SELECT string_agg(data, ' ') FROM pg_logical_slot_get_changes('thief', NULL, NULL)"); !strings.Contains(read, "hunter2") {
		t.Errorf("the slot shows %q, want every table, as documented in security.md", read)
	}
	for _, url := range []string{as("postgres"), as("app") + "&replication=true"} {
		conn, err := pgconn.Connect(t.Context(), url)
		if err == nil {
			_ = conn.Close(t.Context())
		}
		if err == nil || !strings.Contains(err.Error(), "pg_hba.conf rejects") {
			t.Errorf("%s: %v", url, err)
		}
	}
}

// TestScriptAddsNewOutboxes runs the script again after an outbox was added.
func TestScriptAddsNewOutboxes(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE a (id int); CREATE TABLE b (id int) PARTITION BY RANGE (id); CREATE TABLE b1 PARTITION OF b DEFAULT")
	text := "postgres: {url: '" + url + "'}\nsource: {name: app}\noutboxes: [{table: public.a, subject: a.x}"
	testkit.Exec(t, url, script(t, load(t, text+"]\n"), grants.SQLOptions{Role: "adds"}))
	testkit.Exec(t, url, script(t, load(t, text+", {table: public.b, subject: b.x}]\n"), grants.SQLOptions{Role: "adds"}))
	if got := testkit.Value[string](t, url, "SELECT string_agg(tablename, ' ' ORDER BY tablename) FROM pg_publication_tables"); got != "a b" {
		t.Errorf("published are %s", got)
	}
	if !isTrue(t, url, "adds", "has_table_privilege(ROLE, 'b', 'SELECT') AND to_regnamespace('tidegate') IS NULL") {
		t.Error("the second outbox cannot be read")
	}
}

// TestScriptNeverBreaksTheApplicationsUpdates: updates fail if a publication with updates has a table without a replica identity.
func TestScriptNeverBreaksTheApplicationsUpdates(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, `CREATE TABLE outbox (id int); CREATE TABLE "the features" (id int, v int); INSERT INTO "the features" VALUES (1, 1)`)
	c := load(t, "postgres: {url: '"+url+"'}\nsource: {name: app}\n"+
		"outboxes: [{table: public.outbox, kind: feature, geometry: wal, feature: {table: public.the features}}]\n")
	sql := script(t, c, grants.SQLOptions{Role: "follows"})
	if _, err := testkit.Connect(t, url).Exec(t.Context(), sql); err == nil || !strings.Contains(err.Error(), "public.the features has no replica identity") {
		t.Errorf("without a key: %v", err)
	}
	testkit.Exec(t, url, `UPDATE "the features" SET v = 2; ALTER TABLE "the features" ADD PRIMARY KEY (id)`)
	for range 2 {
		testkit.Exec(t, url, sql)
	}
	testkit.Exec(t, url, `UPDATE "the features" SET v = 3`)
	if got := testkit.Value[string](t, url, "SELECT string_agg(concat_ws(' ', pubname, pubinsert, pubupdate, pubdelete), ', ' ORDER BY pubname) FROM pg_publication"); got != "tidegate t f f, tidegate_features t t t" {
		t.Errorf("publications are %s", got)
	}
}

func TestEveryProvidersScriptRuns(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE outbox (id int); DO $$ BEGIN CREATE ROLE rds_replication; EXCEPTION WHEN duplicate_object THEN NULL; END $$; CREATE ROLE of_neon LOGIN REPLICATION; CREATE ROLE of_render LOGIN REPLICATION")
	c := load(t, "postgres: {url: '"+url+"'}\nsource: {name: app}\n")
	for _, provider := range grants.Providers() {
		if _, slots := grants.Title(provider); !slots {
			continue
		}
		sql := script(t, c, grants.SQLOptions{Role: "of_" + provider, Provider: provider})
		testkit.Exec(t, url, sql)
		testkit.Exec(t, url, sql)
		logs := "rolcanlogin AND (rolreplication OR pg_has_role(rolname, 'rds_replication', 'USAGE')) FROM pg_roles WHERE rolname = ROLE"
		if !isTrue(t, url, "of_"+provider, logs) {
			t.Errorf("%s: the role may not replicate", provider)
		}
	}
	conn := testkit.Connect(t, url)
	_, err := conn.Exec(t.Context(), script(t, c, grants.SQLOptions{Role: "nobody's", Provider: "neon"}))
	if err == nil || !strings.Contains(err.Error(), "in the console first") {
		t.Errorf("a role that SQL cannot create: %v", err)
	}
}

func TestProvidersWithoutSlotsGetAHintToPoll(t *testing.T) {
	c := load(t, "postgres: {url: 'postgres://localhost/app'}")
	for _, name := range []string{"heroku", "timescale", "nowhere"} {
		_, err := grants.SQL(c, grants.SQLOptions{Provider: name})
		if exitcode.Code(err) != exitcode.Usage || exitcode.Hint(err) == "" {
			t.Errorf("%s: %v", name, err)
		}
		if polls := strings.Contains(exitcode.Hint(err), "source.kind: poll"); polls != (name != "nowhere") {
			t.Errorf("%s: %s", name, exitcode.Hint(err))
		}
	}
}

// TestPollingScriptGrantsOnlyWhatPollingNeeds runs the script twice for every provider.
func TestPollingScriptGrantsOnlyWhatPollingNeeds(t *testing.T) {
	url := testkit.SharedPostgres(t).Database(t)
	testkit.Exec(t, url, `CREATE SCHEMA "The Shop"; CREATE TABLE "The Shop"."out box" (no bigint, "aggregate id" uuid, published_at timestamptz);
		CREATE SCHEMA geo; CREATE TABLE geo."user" (seq bigint, feature_id bigint, published_at timestamptz); CREATE TABLE geo.places (id bigint, geom geometry)`)
	text := `
source: {name: app, kind: poll}
postgres: {url: '` + url + `'}
outboxes:
  - {table: 'The Shop.out box', subject: 'a.{aggregate_id}', order_by: "no", columns: {aggregate_id: aggregate id}}
  - {table: "geo.user", kind: feature, subject: 'b.{feature_id}', feature: {table: geo.places}}
`
	for _, published := range []string{"mark", "delete"} {
		c := load(t, text+"poll: {published: "+published+"}\n")
		for _, provider := range grants.Providers() {
			role := "polls_" + published + "_" + provider
			if provider == "heroku" { // its own tool creates the role
				testkit.Exec(t, url, "CREATE ROLE "+role+" LOGIN")
			}
			sql := script(t, c, grants.SQLOptions{Role: role, Provider: provider})
			for range 2 {
				leastprivilege.RunScript(t, url, sql)
			}
			for what, want := range map[string]bool{
				"rolcanlogin AND NOT (rolreplication OR rolsuper OR rolcreaterole OR rolcreatedb OR rolbypassrls) FROM pg_roles WHERE rolname = ROLE": true,
				`has_table_privilege(ROLE, '"The Shop"."out box"', 'SELECT') AND has_table_privilege(ROLE, 'geo.user', 'SELECT')`:                     true,
				`has_table_privilege(ROLE, 'geo.places', 'SELECT')`:                                                                                   true,
				`has_column_privilege(ROLE, 'geo.user', 'published_at', 'UPDATE')`:                                                                    published == "mark",
				`has_table_privilege(ROLE, 'geo.user', 'DELETE')`:                                                                                     published == "delete",
				`has_table_privilege(ROLE, 'geo.user', 'UPDATE, INSERT, TRUNCATE')`:                                                                   false,
				`has_column_privilege(ROLE, 'geo.user', 'feature_id', 'UPDATE')`:                                                                      false,
				`has_any_column_privilege(ROLE, 'geo.places', 'UPDATE') OR has_table_privilege(ROLE, 'geo.places', 'DELETE')`:                         false,
				"EXISTS (SELECT FROM pg_publication)":                                                                                                 false,
			} {
				if isTrue(t, url, role, what) != want {
					t.Errorf("%s, %s: %s: %t", provider, published, what, !want)
				}
			}
		}
		const built = `SELECT count(*)::int FROM pg_indexes WHERE indexdef LIKE '%hashtextextended%' AND (indexdef LIKE '%WHERE (published_at IS NULL)') = $1`
		if n := testkit.Value[int](t, url, built, published == "mark"); n != 2 {
			t.Errorf("%s: %d indexes", published, n)
		}
	}
}

// TestRecommendedRevokeKeepsTheHeartbeatWorking runs the statements that the script contains as a comment.
func TestRecommendedRevokeKeepsTheHeartbeatWorking(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE outbox (id int); CREATE ROLE onlooker")
	const nothingToMaintain = "retention: {keep: 192h}\noutboxes: [{table: public.outbox, subject: a.x, rows: deleted}]\n"
	sql := script(t, load(t, "postgres: {url: '"+url+"'}\nsource: {name: app}\n"+nothingToMaintain), grants.SQLOptions{Role: "beats"})
	testkit.Exec(t, url, sql)
	_, recommended, _ := strings.Cut(sql, "\n-- 5. ")
	_, recommended, found := strings.Cut(recommended, "\n-- DO")
	if !found {
		t.Fatal("the script recommends no statements")
	}
	recommended, _, _ = strings.Cut(recommended, "\n\n")
	testkit.Exec(t, url, "DO"+strings.ReplaceAll(recommended, "\n-- ", "\n"))
	const emits = "bool_and(has_function_privilege(ROLE, oid, 'EXECUTE')) FROM pg_proc WHERE proname = 'pg_logical_emit_message'"
	if !isTrue(t, url, "beats", emits) || isTrue(t, url, "onlooker", emits) {
		t.Error("the bridge may not write its heartbeat, or every role may write messages")
	}
	testkit.Exec(t, url, "SET ROLE beats; SELECT pg_logical_emit_message(true, 'tidegate.heartbeat', ''); RESET ROLE")
}

// TestRoleIsTheUserInTheURL: without a user in the URL, the role is tidegate, not the operating system's user.
func TestRoleIsTheUserInTheURL(t *testing.T) {
	t.Setenv("PGUSER", "")
	for url, want := range map[string]string{
		"postgres://bridge:secret@localhost/app": "bridge", "host=localhost user=bridge dbname=app": "bridge", "postgres://localhost/app": "tidegate",
	} {
		sql := script(t, load(t, "postgres: {url: '"+url+"'}"), grants.SQLOptions{})
		grant := "GRANT CONNECT ON DATABASE \"app\" TO " + pgx.Identifier{want}.Sanitize() + ";"
		if !strings.Contains(sql, grant) || strings.Contains(sql, "secret") {
			t.Errorf("%s: no %s", url, grant)
		}
	}
}

// TestScriptNeedsNoSuperuser: managed services do not provide one. The role that runs the script owns the database and its
// tables.
func TestScriptNeedsNoSuperuser(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	url := pg.PlainDatabase(t)
	testkit.Exec(t, url, `DO $$ BEGIN CREATE ROLE rds_replication; EXCEPTION WHEN duplicate_object THEN NULL; END $$;
		CREATE ROLE dba LOGIN CREATEROLE; GRANT rds_replication TO dba WITH ADMIN OPTION;
		DO $$ BEGIN EXECUTE format('ALTER DATABASE %I OWNER TO dba', current_database()); END $$;
		GRANT ALL ON SCHEMA public TO dba; SET ROLE dba; CREATE TABLE outbox (id int); RESET ROLE`)
	asDBA := strings.Replace(url, "://postgres@", "://dba@", 1)
	c := load(t, "postgres: {url: '"+url+"'}\nsource: {name: app}\n")
	for range 2 {
		testkit.Exec(t, asDBA, script(t, c, grants.SQLOptions{Role: "of_a_dba", Provider: "rds"}))
	}
	if owner := testkit.Value[string](t, url, "SELECT pubowner::regrole::text FROM pg_publication"); owner != "dba" {
		t.Errorf("the publication belongs to %s", owner)
	}
	if !isTrue(t, url, "of_a_dba", "has_table_privilege(ROLE, 'outbox', 'SELECT')") {
		t.Error("the role may not read the outbox")
	}
}

func TestMaintenanceRoleMayOnlyReadAndDelete(t *testing.T) {
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, url, "CREATE TABLE outbox (seq int, aggregate_id text, published_at timestamptz); CREATE TABLE gone (LIKE outbox)")
	for _, kind := range []string{"wal", "poll"} {
		testMaintenanceRole(t, url, kind)
	}
}

func testMaintenanceRole(t *testing.T, url, kind string) {
	t.Helper()
	text := "postgres: {url: '" + url + "'}\nsource: {name: app, kind: " + kind + "}\n" +
		"outboxes: [{table: public.outbox, subject: a.x}, {table: public.gone, subject: b.x, rows: deleted}]\n"
	withRetention, withoutRetention := "retention_"+kind, "no_retention_"+kind
	for range 2 {
		leastprivilege.RunScript(t, url, script(t, load(t, text+"retention: {keep: 192h}\n"), grants.SQLOptions{Role: withRetention}))
	}
	for what, want := range map[string]bool{
		"rolcanlogin AND NOT (rolreplication OR rolsuper OR rolcreaterole OR rolcreatedb OR rolbypassrls) FROM pg_roles WHERE rolname = ROLE": true,
		"has_table_privilege(ROLE, 'outbox', 'SELECT') AND has_table_privilege(ROLE, 'outbox', 'DELETE')":                                     true,
		"has_table_privilege(ROLE, 'outbox', 'INSERT, UPDATE, TRUNCATE') OR has_table_privilege(ROLE, 'gone', 'SELECT, DELETE')":              false,
		"has_table_privilege('" + withRetention + "', 'outbox', 'DELETE')":                                                                    false,
	} {
		if got := isTrue(t, url, withRetention+"_maintain", what); got != want {
			t.Errorf("source.kind %s: %s is %v", kind, what, got)
		}
	}
	leastprivilege.RunScript(t, url, script(t, load(t, text), grants.SQLOptions{Role: withoutRetention}))
	if isTrue(t, url, withoutRetention+"_maintain", "EXISTS (SELECT FROM pg_roles WHERE rolname = ROLE)") {
		t.Error("the script creates a maintenance role although rows are never deleted")
	}
}
