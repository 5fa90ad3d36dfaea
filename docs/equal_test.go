package docs_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/operate/grants"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// TestPlainStatementsAndFixesEqualTheScript sets each drawn application up twice: with the script, and with the plain statements and one
// round of doctor's fixes. The catalogs must then be equal. Roles belong to the cluster, so the set-ups take turns.
func TestPlainStatementsAndFixesEqualTheScript(t *testing.T) {
	t.Parallel()
	certs := testkit.NewCerts(t, "localhost")
	pg := testkit.Postgres(t, testkit.PGTLS(certs))
	version := testkit.Value[int](t, pg.URL("postgres"), "SELECT current_setting('server_version_num')::int / 10000")

	for seed := range testkit.Repeats(len(hosts), 5*len(hosts)) {
		a := drawApplication(seed, version)
		t.Run(fmt.Sprint(seed, " on ", a.name), func(t *testing.T) {
			servers := trialServers{pg: pg, nats: testkit.NATS(t), certs: certs}
			var (
				want   []string
				usual  []doctor.Finding
				hasRun bool
			)
			t.Run("script", func(t *testing.T) {
				s := servers.start(t, a)
				s.setUp(grants.SQL)
				want, usual, hasRun = s.catalog(), s.findings(), true
			})
			if !hasRun {
				return
			}

			t.Run("plain", func(t *testing.T) {
				s := servers.start(t, a)
				s.checkOneOutboxIsShort()
				s.setUp(grants.Plain)
				for _, finding := range except(s.findings(), usual) {
					s.fix(finding)
				}

				s.compareCatalog(want)
				for _, finding := range except(s.findings(), usual) {
					t.Errorf("after the fixes, doctor reports %+v", finding)
				}
				s.checkBridgePublishes()
			})
		})
	}
}

type trialServers struct {
	pg    *testkit.PG
	nats  *testkit.NATSServer
	certs *testkit.Certs
}

// trial is one set-up of an application on an imitated service.
type trial struct {
	*service
	app     *application
	nats    *testkit.NATSServer
	written int
}

// start creates the application's database and roles. They end with the test.
func (servers trialServers) start(t *testing.T, a *application) *trial {
	pg := servers.pg
	t.Cleanup(func() { dropRoles(t, pg) })
	url := pg.DatabaseFrom(t, testkit.Template{Name: "postgis_in_" + a.postGIS, Prepare: func(t testing.TB, url string) {
		conn := testkit.Connect(t, url)
		defer conn.Close(t.Context())
		if _, err := conn.Exec(t.Context(), "CREATE SCHEMA gis; CREATE EXTENSION postgis SCHEMA "+a.postGIS); err != nil {
			t.Fatal(err)
		}
	}})
	s := &trial{app: a, nats: servers.nats}
	s.service = &service{circumstances: circumstances{Brand: a.brand}, t: t, pg: pg, provider: url, endpoint: url}

	s.provide("CREATE ROLE admin LOGIN;" + map[administrator]string{
		grantsMembership: "ALTER ROLE admin CREATEROLE; CREATE ROLE rds_replication; GRANT rds_replication TO admin WITH ADMIN OPTION",
		hasAttribute:     "ALTER ROLE admin CREATEROLE REPLICATION",
		createsRoles:     "ALTER ROLE admin CREATEROLE",
	}[a.administrator])
	database := testkit.Value[string](t, url, "SELECT current_database()::text")
	s.provide("ALTER DATABASE " + database + " OWNER TO admin; ALTER SCHEMA gis OWNER TO admin; ALTER SCHEMA public OWNER TO admin;" +
		"ALTER TABLE " + a.postGIS + ".spatial_ref_sys OWNER TO admin")
	s.provide("SET LOCAL ROLE admin;" + strings.Join(a.schema, ";\n"))
	s.imitate(servers.certs)
	if a.hardened {
		s.provide("REVOKE ALL ON DATABASE " + database + " FROM PUBLIC; REVOKE ALL ON SCHEMA public FROM PUBLIC;" +
			"REVOKE ALL ON ALL TABLES IN SCHEMA public, gis FROM PUBLIC")
	}

	role := pgx.Identifier{a.role}.Sanitize()
	switch {
	case a.brand == heroku:
		s.provide("CREATE ROLE " + role + " LOGIN; CREATE ROLE " + pgx.Identifier{a.role + "_maintain"}.Sanitize() + " LOGIN")
	case a.brand == neon && a.published == "":
		s.provide("CREATE ROLE " + role + " LOGIN REPLICATION IN ROLE neon_superuser")
	}
	s.write("first")
	return s
}

func dropRoles(t *testing.T, pg *testkit.PG) {
	const drop = `DO $$ BEGIN EXECUTE (SELECT 'DROP ROLE ' || string_agg(oid::regrole::text, ', ' ORDER BY oid DESC) FROM pg_roles WHERE oid >= 16384); END $$`
	ctx := context.Background()
	conn, err := pg.Connect(ctx, "postgres")
	if err == nil {
		defer conn.Close(ctx)
		_, err = conn.Exec(ctx, drop)
	}
	if err != nil {
		t.Errorf("drop the roles: %v", err)
	}
}

func (s *trial) load(a *application) *config.Config {
	text, err := json.Marshal(a.configuration(s.loginAt(s.endpoint, a.role), s.nats.URL())) // JSON is YAML
	if err != nil {
		s.t.Fatal(err)
	}
	cfg, _, err := config.Load(config.Options{File: "drawn", Text: string(text), Environ: []string{"TIDEGATE_HTTP_LISTEN=127.0.0.1:0"}})
	if err != nil {
		s.t.Fatalf("%s: %v", text, err)
	}
	return cfg
}

type form func(*config.Config, grants.SQLOptions) (string, error)

func (s *trial) print(form form, a *application) string {
	sql, err := form(s.load(a), grants.SQLOptions{Provider: a.name})
	if err != nil {
		s.t.Fatal(err)
	}
	return sql
}

// setUp runs a form of the SQL in one transaction. Before PostgreSQL 16, only a superuser can give REPLICATION.
func (s *trial) setUp(form form) {
	givesAttribute := s.app.published == "" && slices.Contains([]brand{"", planetScale, cloudSQL, azure}, s.Brand) && s.app.name != "rds"
	if givesAttribute && s.app.version < 16 {
		s.provide("ALTER ROLE admin SUPERUSER")
		defer s.provide("ALTER ROLE admin NOSUPERUSER")
	}
	s.run(s.print(form, s.app))
}

// run runs SQL as the administrator, and then the application's statements.
func (s *trial) run(sql string) {
	if err := s.runAs("admin", sql); err != nil {
		s.t.Fatal(err)
	}
	s.write("early")
}

func (s *trial) write(text string) {
	s.written++
	for _, sql := range s.app.writes {
		s.provide(strings.NewReplacer("{n}", strconv.Itoa(s.written), "{text}", text).Replace(sql))
	}
}

func (s *trial) checkOneOutboxIsShort() {
	for _, outbox := range s.app.outboxes {
		alone := *s.app
		alone.outboxes, alone.tables = []object{outbox}, nil
		if sql := s.print(grants.Plain, &alone); strings.Count(sql, "\n") > 25 {
			s.t.Errorf("one outbox takes more than 25 lines:\n%s", sql)
		}
	}
}

// findings returns doctor's failures and warnings.
func (s *trial) findings() []doctor.Finding {
	all, err := doctor.Run(s.t.Context(), s.load(s.app), doctor.Options{Provider: s.app.name})
	if err != nil {
		s.t.Fatal(err)
	}
	return slices.DeleteFunc(all, func(f doctor.Finding) bool { return f.Level != doctor.Fail && f.Level != doctor.Warn })
}

// except returns the findings without the warnings that remain after the script too.
func except(all, usual []doctor.Finding) []doctor.Finding {
	return slices.DeleteFunc(all, func(f doctor.Finding) bool {
		return f.Level == doctor.Warn && slices.ContainsFunc(usual, func(u doctor.Finding) bool { return u.Check == f.Check && u.Object == f.Object })
	})
}

// fix runs the SQL of a finding. It takes a transaction apart, so that the application writes between any two statements.
func (s *trial) fix(finding doctor.Finding) {
	s.t.Logf("%s %s %s: %s", finding.Level, finding.Check, finding.Object, finding.Seen)
	for _, step := range finding.Fix {
		if step.Kind != doctor.SQL {
			s.t.Log(step)
			continue
		}
		for rest := step.Text; rest != ""; {
			var statement string
			statement, rest, _ = pgquote.Cut(rest, "; ")
			s.run(statement)
		}
	}
}

// catalogSQL lists what a set-up can change, without anything that depends on the database's name or on OIDs.
const catalogSQL = `
WITH class AS (SELECT c.* FROM pg_class c WHERE oid >= 16384 AND relnamespace <> 'pg_toast'::regnamespace)
SELECT concat('role ', to_jsonb(r) - 'oid') FROM pg_roles r WHERE oid >= 16384
UNION ALL SELECT concat_ws(' ', 'member', roleid::regrole, member::regrole, admin_option) FROM pg_auth_members
UNION ALL SELECT concat_ws(' ', 'grant', object, item) FROM (
	SELECT 'database', coalesce(datacl, acldefault('d', datdba)) FROM pg_database WHERE datname = current_database()
	UNION ALL SELECT 'schema ' || nspname, coalesce(nspacl, acldefault('n', nspowner)) FROM pg_namespace WHERE nspname !~ '^pg_'
	UNION ALL SELECT 'table ' || oid::regclass, coalesce(relacl, acldefault('r', relowner)) FROM class
	UNION ALL SELECT concat_ws(' ', 'column', attrelid::regclass, attname), attacl FROM pg_attribute WHERE attrelid >= 16384
) acl (object, items), unnest(items) item
UNION ALL SELECT concat_ws(' ', 'publication', pubowner::regrole, to_jsonb(p) - 'oid' - 'pubowner') FROM pg_publication p
UNION ALL SELECT concat_ws(' ', 'published', pubname, prrelid::regclass, to_jsonb(r) - 'oid' - 'prpubid' - 'prrelid')
	FROM pg_publication_rel r JOIN pg_publication p ON p.oid = prpubid
UNION ALL SELECT concat_ws(' ', 'identity', oid::regclass, relreplident) FROM class WHERE relkind IN ('r', 'p')
UNION ALL SELECT concat_ws(' ', pg_get_indexdef(indexrelid), indisvalid, indisreplident, obj_description(indexrelid, 'pg_class'))
	FROM pg_index JOIN class ON oid = indrelid`

func (s *trial) catalog() []string { return testkit.Column[string](s.t, s.provider, catalogSQL) }

func (s *trial) compareCatalog(want []string) {
	got := s.catalog()
	for _, line := range want {
		if !slices.Contains(got, line) {
			s.t.Errorf("only after the script: %s", line)
		}
	}
	for _, line := range got {
		if !slices.Contains(want, line) {
			s.t.Errorf("only after the plain statements and the fixes: %s", line)
		}
	}
}

// checkBridgePublishes expects the old rows of every outbox and table, and then a row that is written while the bridge runs.
func (s *trial) checkBridgePublishes() {
	js := s.nats.JetStream(s.t)
	bridge := inprocess.Start(s.t, s.load(s.app))
	await := func(text string) {
		for _, subject := range s.app.subjects {
			testkit.Eventually(s.t, time.Minute, func() bool {
				if len(bridge.Done) > 0 {
					s.t.Fatalf("the bridge has ended: %v", <-bridge.Done)
				}
				if _, err := js.StreamNameBySubject(s.t.Context(), subject+">"); err != nil {
					return false
				}
				return slices.ContainsFunc(inprocess.Stored(s.t, js, subject+">"), func(m jetstream.Msg) bool { return strings.Contains(string(m.Data()), text) })
			}, "%s has a message with %q", subject, text)
		}
	}

	await("early")
	s.write("latest")
	await("latest")
	bridge.Cancel()
	if err := bridge.Wait(s.t, time.Minute); err != nil {
		s.t.Error(err)
	}
}
