package doctor_test

import (
	"log/slog"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

func testLog() *slog.Logger { return slog.New(slog.DiscardHandler) }

// fixCase is a problem that do causes, and the finding that doctor must report. The schema is in a shared database, unless own is set.
type fixCase struct {
	name         string
	spatial, own bool
	do           func(*setup)
	want         expected
	// warnsBefore is the server_version_num from which the finding is ok, or 0.
	warnsBefore int
}

// checkFixes runs the cases, in parallel if none of them changes the whole server.
func checkFixes(t *testing.T, pg *testkit.PG, nats *testkit.NATSServer, prefix string, parallel bool, cases []fixCase) {
	plain := pg.PlainDatabase(t)
	spatial := ""
	if slices.ContainsFunc(cases, func(c fixCase) bool { return c.spatial }) {
		spatial = pg.Database(t)
	}
	for i, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			if parallel {
				t.Parallel()
			}
			database := plain
			switch {
			case c.own:
				database = pg.PlainDatabase(t)
			case c.spatial:
				database = spatial
			}
			s := newSetup(t, pg, nats, prefix+strconv.Itoa(i), database)
			c.do(s)
			if c.warnsBefore > 0 && testkit.Value[int](t, s.url, "SELECT current_setting('server_version_num')::int") >= c.warnsBefore {
				c.want.level = doctor.OK
				s.find(s.runDoctor(), c.want)
				return
			}
			s.checkFix(c.want)
		})
	}
}

func TestProposedFixesResolveRoleAndTableProblems(t *testing.T) {
	publications := publicationCases()
	for i := range publications { // their fixes depend on the other slots of the database
		publications[i].own = !publications[i].spatial
	}
	checkFixes(t, testkit.SharedPostgres(t), testkit.NATS(t), "a", true, slices.Concat(roleCases(), publications, tableCases()))
}

func TestProposedFixesResolveFeatureProblems(t *testing.T) {
	checkFixes(t, testkit.SharedPostgres(t), testkit.NATS(t), "f", true, featureCases())
}

func roleCases() []fixCase {
	return []fixCase{
		{name: "no REPLICATION", do: func(s *setup) {
			role := s.useRole("")
			s.exec("ALTER TABLE outbox OWNER TO " + role + "; GRANT CREATE ON DATABASE " + s.database() + " TO " + role)
		}, want: expected{check: "role-replication", level: doctor.Fail, seen: "no REPLICATION", alsoFailing: []string{"postgres-replication"}}},
		{name: "no CONNECT", own: true, do: func(s *setup) {
			role := s.useRole("REPLICATION")
			s.createPublication(true)
			s.exec("GRANT SELECT ON outbox TO " + role + "; REVOKE CONNECT ON DATABASE " + s.database() + " FROM PUBLIC")
		}, want: expected{check: "postgres-connection", level: doctor.Fail, seen: "permission denied for database"}},
		{name: "role without LOGIN", do: func(s *setup) {
			role := s.useRole("REPLICATION")
			s.createPublication(true)
			s.exec("GRANT SELECT ON outbox TO " + role + "; ALTER ROLE " + role + " NOLOGIN")
		}, want: expected{check: "postgres-connection", level: doctor.Fail, seen: "not permitted to log in"}},
		{name: "no SELECT for a first start", do: func(s *setup) {
			s.useRole("REPLICATION")
			s.createPublication(false)
			s.set("slot.snapshot", "publish")
		}, want: expected{check: "reads", level: doctor.Fail, seen: "may not read", alsoFailing: []string{"start"}}},
		{name: "row security on the outbox", do: func(s *setup) {
			role := s.useRole("REPLICATION")
			s.createPublication(true)
			s.exec("GRANT SELECT ON outbox TO " + role + "; ALTER TABLE outbox ENABLE ROW LEVEL SECURITY")
		}, want: expected{check: "reads", level: doctor.Warn, seen: "row security", alsoFailing: []string{"start"}}},
		{name: "other sessions hidden", do: func(s *setup) {
			role := s.useRole("REPLICATION")
			s.createPublication(true)
			s.exec("GRANT SELECT ON outbox TO " + role)
		}, want: expected{check: "role-monitor", level: doctor.Unknown, seen: "could not check"}},
	}
}

func publicationCases() []fixCase {
	return []fixCase{
		{name: "no publication", do: func(s *setup) {
			role := s.useRole("REPLICATION")
			s.exec("GRANT SELECT ON outbox TO " + role)
		}, want: expected{check: "publication", level: doctor.Fail, seen: "does not exist"}},
		{name: "updates and deletes of a table without replica identity", do: func(s *setup) {
			s.exec("CREATE PUBLICATION tidegate FOR TABLE outbox; ALTER TABLE outbox DROP CONSTRAINT outbox_pkey")
		}, want: expected{check: "publication", level: doctor.Fail, seen: "no replica identity"}},
		{name: "more than inserts", do: func(s *setup) {
			s.exec("CREATE PUBLICATION tidegate FOR TABLE outbox")
		}, want: expected{check: "publication", level: doctor.Warn, seen: "more than inserts"}},
		{name: "no updates", do: func(s *setup) {
			s.exec("CREATE PUBLICATION tidegate FOR TABLE outbox WITH (publish = 'insert')")
		}, want: expected{check: "publication", level: doctor.Warn, seen: "does not publish updates"}},
		{name: "no updates after a first start", own: true, do: func(s *setup) {
			s.exec("CREATE PUBLICATION tidegate FOR TABLE outbox WITH (publish = 'insert')")
			s.runOnce()
		}, want: expected{check: "publication", level: doctor.Warn, seen: "does not publish updates"}},
		{name: "no inserts", do: func(s *setup) {
			s.exec("CREATE PUBLICATION tidegate FOR TABLE outbox WITH (publish = 'update')")
		}, want: expected{check: "publication", object: ".outbox", level: doctor.Fail, seen: "does not publish inserts"}},
		{name: "publication without tables", do: func(s *setup) {
			s.exec("CREATE PUBLICATION tidegate WITH (publish = 'insert, update')")
		}, want: expected{check: "publication", object: ".outbox", level: doctor.Fail, seen: "does not publish"}},
		{name: "table that is not an outbox", own: true, do: func(s *setup) {
			s.exec("CREATE TABLE other (id int PRIMARY KEY); CREATE PUBLICATION tidegate FOR TABLE outbox, other WITH (publish = 'insert, update')")
		}, want: expected{check: "publication", level: doctor.Warn, seen: ".other"}},
		{name: "row filter", do: func(s *setup) {
			s.exec("CREATE PUBLICATION tidegate FOR TABLE outbox WHERE (event_type <> 'secret') WITH (publish = 'insert, update')")
		}, want: expected{check: "publication", object: ".outbox", level: doctor.Fail, seen: "only the rows"}},
		{name: "column list", do: func(s *setup) {
			s.exec("CREATE PUBLICATION tidegate FOR TABLE outbox (id, aggregate_type, aggregate_id, event_type) WITH (publish = 'insert, update')")
		}, want: expected{check: "publication", object: ".outbox", level: doctor.Fail, seen: "leaves out payload, created_at"}},
		{name: "column list without an optional column", do: func(s *setup) {
			s.exec("ALTER TABLE outbox ADD headers jsonb; CREATE PUBLICATION tidegate FOR TABLE outbox (id, aggregate_type, aggregate_id, event_type, payload, created_at) WITH (publish = 'insert, update')")
		}, want: expected{check: "publication", object: ".outbox", level: doctor.Warn, seen: "leaves out headers"}},
		{name: "partitions published under their own names", do: func(s *setup) {
			s.exec("DROP TABLE outbox; CREATE TABLE outbox (id bigint, aggregate_type text, aggregate_id text, event_type text, payload jsonb, created_at timestamptz, PRIMARY KEY (id)) PARTITION BY RANGE (id)")
			s.exec("CREATE TABLE outbox_1 PARTITION OF outbox DEFAULT; CREATE PUBLICATION tidegate FOR TABLE outbox WITH (publish = 'insert, update')")
		}, want: expected{check: "publication", object: ".outbox", level: doctor.Fail, seen: "under that name"}},
		{name: "outbox removed from the publication", own: true, do: func(s *setup) {
			s.runOnce()
			s.exec("ALTER PUBLICATION tidegate DROP TABLE outbox")
		}, want: expected{check: "publication", object: ".outbox", level: doctor.Fail, seen: "does not publish", unstored: true}},
		{name: "outbox removed from the publication for a time", own: true, do: func(s *setup) {
			s.runOnce()
			s.exec("ALTER PUBLICATION tidegate DROP TABLE outbox")
			s.insert()
			s.exec("ALTER PUBLICATION tidegate ADD TABLE outbox")
		}, want: expected{check: "publication", level: doctor.Fail, seen: "may be missing", unstored: true}},
		{name: "publication newer than the slot", do: func(s *setup) {
			s.exec("SELECT pg_create_logical_replication_slot('" + s.get("slot.name") + "', 'pgoutput')")
		}, want: expected{check: "publication", level: doctor.Fail, seen: "cannot use one that is created after it", alsoFailing: []string{"start"}, unstored: true}},
	}
}

var destructive = regexp.MustCompile(`pg_drop|pg_terminate|DROP|SET \(publish = 'insert'\)`)

// TestNoFixHarmsOtherReadersOrTheApplication checks that no proposed fix harms another reader of the publication or the application's
// tables.
func TestNoFixHarmsOtherReadersOrTheApplication(t *testing.T) {
	pg, nats := testkit.SharedPostgres(t), testkit.NATS(t)
	sqlOf := func(f doctor.Finding) (sql []string) {
		for _, step := range f.Fix {
			if step.Kind == doctor.SQL {
				sql = append(sql, step.Text)
			}
		}
		return sql
	}
	t.Run("tables that another bridge reads", func(t *testing.T) {
		s := newSetup(t, pg, nats, "shared", pg.PlainDatabase(t))
		s.exec("CREATE TABLE other (id int PRIMARY KEY); CREATE PUBLICATION tidegate FOR TABLE outbox, other")
		s.exec("SELECT pg_create_logical_replication_slot('s_neighbour', 'pgoutput')")
		s.Cleanup(func() { s.admin("SELECT pg_drop_replication_slot('s_neighbour')") })
		all := s.runDoctor()
		for _, seen := range []string{"shared.other): the bridge receives its rows and ignores them; slot s_neighbour may read them", "more than inserts"} {
			f := s.find(all, expected{check: "publication", level: doctor.Warn, seen: seen})
			if sql := sqlOf(f); len(sql) > 0 || len(f.Fix) == 0 {
				t.Errorf("%s: fix %+v", f.Seen, f.Fix)
			}
		}
	})
	const (
		ownSlot   = "SELECT pg_create_logical_replication_slot('s_NAME', 'pgoutput')"
		neighbour = "SELECT pg_create_logical_replication_slot('s_NAME_neighbour', 'pgoutput')"
		publish   = "CREATE PUBLICATION tidegate FOR TABLE outbox"
	)
	for _, c := range []struct {
		name      string
		sql       []string
		elsewhere bool // the statements run in another database
	}{
		{name: "other_database", sql: []string{ownSlot}, elsewhere: true},
		{name: "unproven_slot", sql: []string{publish, ownSlot}},
		{name: "slot_without_publication", sql: []string{ownSlot}},
		{name: "row_filter", sql: []string{publish + " WHERE (id > 5) WITH (publish = 'insert')", neighbour}},
		{name: "column_list", sql: []string{publish + " (id) WITH (publish = 'insert')", neighbour}},
		{name: "only_updates", sql: []string{publish + " WITH (publish = 'update')", neighbour}},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := newSetup(t, pg, nats, c.name, pg.PlainDatabase(t))
			s.insert()
			url := s.url
			if c.elsewhere {
				url = pg.PlainDatabase(t)
			}
			for _, sql := range c.sql {
				testkit.Exec(t, url, s.withOwnNames(strings.ReplaceAll(sql, "NAME", c.name)))
			}
			s.openTransaction("SELECT txid_current()")
			s.option.LongTransaction = time.Nanosecond
			for _, f := range s.runDoctor() {
				for _, sql := range sqlOf(f) {
					if destructive.MatchString(sql) {
						t.Errorf("%s proposes %s", f.Check, sql)
					}
				}
			}
		})
	}
	t.Run("a table that is not an outbox", func(t *testing.T) {
		s := newSetup(t, pg, nats, "business", pg.PlainDatabase(t))
		s.exec("CREATE TABLE orders (id bigint PRIMARY KEY, customer text, total numeric)")
		s.set("outboxes[0].table", "business.orders")
		f := s.find(s.runDoctor(), expected{check: "columns", level: doctor.Fail, seen: "event_type"})
		if sql := sqlOf(f); len(sql) > 0 || !strings.Contains(f.Fix[0].Text, "outboxes[0].table") {
			t.Errorf("fix %+v", f.Fix)
		}
	})
}

func tableCases() []fixCase {
	return []fixCase{
		{
			name: "unlogged", do: func(s *setup) { s.exec("ALTER TABLE outbox SET UNLOGGED") },
			want: expected{check: "table", level: doctor.Fail, seen: "unlogged"},
		},
		{
			name: "child tables", do: func(s *setup) {
				s.exec("CREATE TABLE eu () INHERITS (outbox); CREATE TABLE us () INHERITS (outbox); INSERT INTO us VALUES (1, 'a', 'b', 'c')")
			},
			want: expected{check: "table", level: doctor.Fail, seen: ".us", alsoFailing: []string{"start"}, byHand: func(s *setup) {
				s.set("source.kind", "poll")
				s.set("poll.published", "delete")
			}},
		},
		{name: "polled beside its parent", do: func(s *setup) {
			s.exec("CREATE TABLE eu () INHERITS (outbox)")
			s.set("source.kind", "poll")
			s.set("poll.published", "delete")
			name := s.get("source.name")
			s.set("outboxes", append(s.config["outboxes"].([]any), map[string]any{"table": name + ".eu", "subject": name + ".eu"}))
		}, want: expected{check: "owner", level: doctor.Fail, seen: "inherits from outbox", byHand: func(s *setup) { s.set("outboxes", s.config["outboxes"].([]any)[:1]) }}},
		{name: "child without an index", own: true, do: func(s *setup) {
			s.exec("CREATE TABLE eu () INHERITS (outbox);" + strings.Replace(outboxsql.PollingIndex(s.get("source.name")+".outbox", event.Field{Column: "aggregate_id"}, "id", false), "CONCURRENTLY", "", 1))
			s.set("source.kind", "poll")
			s.set("poll.published", "delete")
		}, want: expected{check: "polling", level: doctor.Warn, seen: "no index"}},
		{name: "serial ids without a time", do: func(s *setup) {
			s.exec("ALTER TABLE outbox DROP created_at")
			s.insert()
			s.set("slot.snapshot", "publish")
			s.set("outboxes[0].columns.created_at", "")
			s.Cleanup(func() {
				s.admin("ALTER TABLE " + s.get("source.name") + ".outbox ADD CONSTRAINT keeps_its_message_id CHECK (created_at IS NULL)")
			})
		}, want: expected{check: "columns", level: doctor.Warn, seen: "no created_at"}},
		{
			name: "no table", own: true, do: func(s *setup) { s.set("outboxes[0].table", "public.outbox") },
			want: expected{check: "table", level: doctor.Fail, seen: "does not exist", alsoFailing: []string{"start"}},
		},
		{
			name: "renamed column", do: func(s *setup) { s.exec("ALTER TABLE outbox RENAME event_type TO eventtype") },
			want: expected{check: "columns", level: doctor.Fail, seen: "event_type"},
		},
		{
			name: "missing column", do: func(s *setup) { s.set("outboxes[0].columns.traceparent", "trace") },
			want: expected{check: "columns", level: doctor.Fail, seen: "column trace"},
		},
		{
			name: "no primary key", do: func(s *setup) { s.exec("ALTER TABLE outbox DROP CONSTRAINT outbox_pkey") },
			want: expected{check: "key", level: doctor.Warn, seen: "no primary key"},
		},
		{name: "partitioned, no primary key", do: func(s *setup) { s.partition() }, want: expected{check: "key", level: doctor.Warn, seen: "no primary key"}},
		{
			name: "no order", do: func(s *setup) {
				s.exec("ALTER TABLE outbox ALTER id DROP IDENTITY; ALTER TABLE outbox ALTER id TYPE text")
			},
			want: expected{check: "order", level: doctor.Warn, seen: "no column orders"},
		},
		{name: "partitioned, only a partition has the index", do: func(s *setup) {
			s.partition()
			s.insert()
			s.set("slot.snapshot", "publish")
			s.exec("CREATE INDEX ON rest (id)")
		}, want: expected{check: "order", level: doctor.Warn, seen: "no index begins with id"}},
		{name: "too many subjects", do: func(s *setup) {
			s.exec("INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'order', n::text, 'made' FROM generate_series(1, 3000) n; ANALYZE outbox")
			s.set("slot.snapshot", "publish")
			s.option.MaxSubjects = 2000
		}, want: expected{check: "subjects", level: doctor.Warn, seen: "about 3000 subjects"}},
		{name: "older rows, snapshot not configured", do: func(s *setup) {
			s.insert()
		}, want: expected{check: "start", level: doctor.Fail, seen: "already have rows", unstored: true}},
		{name: "rows older than a slot that the bridge did not create", do: func(s *setup) {
			s.insert()
			s.createPublication(true)
		}, want: expected{check: "start", level: doctor.Fail, seen: "already have rows", unstored: true}},
		{name: "older rows without an ordering column, snapshot not configured", do: func(s *setup) {
			s.useRandomIDs()
			s.insert()
		}, want: expected{check: "start", level: doctor.Fail, seen: "already have rows", unstored: true}},
		{name: "older rows without an ordering column, to be published", do: func(s *setup) {
			s.useRandomIDs()
			s.insert()
			s.set("slot.snapshot", "publish")
		}, want: expected{check: "start", level: doctor.Fail, seen: "no column defines the order", unstored: true}},
	}
}

func featureCases() []fixCase {
	feature := func(s *setup, table string) string {
		role := s.useRole("REPLICATION")
		s.exec("DROP TABLE outbox; CREATE TABLE outbox (id bigint PRIMARY KEY, feature_id bigint, feature_version bigint, event_type text, routing_key text, schema_version text, created_at timestamptz);" + table)
		s.createPublication(true)
		s.exec("GRANT SELECT ON outbox TO " + role)
		s.set("outboxes[0].kind", "feature")
		s.set("outboxes[0].feature", map[string]any{"table": s.get("source.name") + ".features"})
		s.set("outboxes[0].subject", s.get("source.name")+".{collection}.{h3}")
		return role
	}
	const features = "CREATE TABLE features (id bigint PRIMARY KEY, version bigint, geom geometry)"
	return []fixCase{
		{name: "features under row security", spatial: true, do: func(s *setup) {
			role := feature(s, features)
			s.exec("GRANT SELECT ON features TO " + role + "; ALTER TABLE features ENABLE ROW LEVEL SECURITY; INSERT INTO features VALUES (0, 1, 'POINT(1 2)')")
		}, want: expected{check: "features", level: doctor.Fail, seen: "a hidden feature looks like a deleted one"}},
		{
			name: "features not readable", spatial: true, do: func(s *setup) { feature(s, features) },
			want: expected{check: "features", level: doctor.Fail, seen: "may not read"},
		},
		{name: "view of features not readable", spatial: true, do: func(s *setup) {
			feature(s, "CREATE VIEW features AS SELECT 1 AS id, 1 AS version, NULL::geometry AS geom")
		}, want: expected{check: "features", level: doctor.Fail, seen: "may not read"}},
		{name: "features without a previous place", spatial: true, do: func(s *setup) {
			s.exec("GRANT SELECT ON features TO " + feature(s, features))
		}, want: expected{check: "previous-place", level: doctor.Warn, seen: "where a feature was"}},
		{name: "no PostGIS", own: true, do: func(s *setup) {
			s.exec("GRANT SELECT ON features TO " + feature(s, "CREATE TABLE features (id bigint PRIMARY KEY, version bigint, geom text)"))
		}, want: expected{check: "features", level: doctor.Fail, seen: "no PostGIS"}},
		{name: "features without an index", spatial: true, do: func(s *setup) {
			role := feature(s, "CREATE TABLE features (id bigint, version bigint, geom geometry)")
			s.exec("GRANT SELECT ON features TO " + role)
		}, want: expected{check: "features", level: doctor.Warn, seen: "no index"}},
		{name: "features without a version", spatial: true, do: func(s *setup) {
			role := feature(s, "CREATE TABLE features (id bigint PRIMARY KEY, geom geometry)")
			s.exec("GRANT SELECT ON features TO " + role)
		}, want: expected{check: "features", level: doctor.Fail, seen: `"version" does not exist`}},
		{name: "features without a replica identity", spatial: true, do: func(s *setup) {
			role := feature(s, "CREATE TABLE features (id bigint, version bigint, geom geometry); CREATE INDEX ON features (id)")
			s.exec("GRANT SELECT ON features TO " + role)
			s.set("outboxes[0].geometry", "wal")
			s.exec("CREATE PUBLICATION tidegate_features FOR TABLE features WITH (publish = 'insert, update, delete')")
		}, want: expected{check: "features-publication", level: doctor.Fail, seen: "no replica identity"}},
		{name: "features not published", spatial: true, do: func(s *setup) {
			role := feature(s, features)
			s.exec("GRANT SELECT ON features TO " + role)
			s.set("outboxes[0].geometry", "wal")
		}, want: expected{check: "features-publication", level: doctor.Fail, seen: "does not exist"}},
		{name: "lookup standby is down", spatial: true, do: func(s *setup) {
			role := feature(s, features)
			s.exec("GRANT SELECT ON features TO " + role)
			s.set("postgres.lookup_url", "postgres://127.0.0.1:1/app")
		}, want: expected{check: "features", level: doctor.Warn, seen: "does not answer: cannot reach"}},
	}
}

func TestProposedFixesResolvePostgresProblems(t *testing.T) {
	pg := testkit.SharedPostgres(t)
	testkit.Exec(t, pg.URL("postgres"), "ALTER SYSTEM SET synchronous_commit = local") // these commits must not wait for a standby
	testkit.Exec(t, pg.URL("postgres"), "SELECT pg_reload_conf()")
	checkFixes(t, pg, testkit.NATS(t), "b", false, append(settingCases(), slotCases()...))
}

// alterSystem changes a server setting until the case ends.
func (s *setup) alterSystem(name, value string) {
	s.admin("ALTER SYSTEM SET " + name + " = '" + value + "'")
	s.admin("SELECT pg_reload_conf()")
	s.Cleanup(func() {
		s.admin("ALTER SYSTEM RESET " + name)
		s.admin("SELECT pg_reload_conf()")
	})
	testkit.Eventually(s, 10*time.Second, func() bool {
		return testkit.Value[bool](s, s.url, "SELECT count(*) = 1 FROM pg_settings s JOIN pg_file_settings f USING (name) WHERE name = '"+name+"' AND f.applied AND s.sourcefile LIKE '%auto.conf'")
	}, "%s is %s", name, value)
}

func settingCases() []fixCase {
	return []fixCase{
		{name: "unlimited WAL", do: func(s *setup) {}, want: expected{check: "postgres-keep-size", level: doctor.Warn, seen: "is unlimited"}},
		{
			name: "no wal_sender_timeout", do: func(s *setup) { s.alterSystem("wal_sender_timeout", "0") },
			want: expected{check: "postgres-sender-timeout", level: doctor.Warn, seen: "never notices"},
		},
		{
			name: "bridge is a synchronous standby", do: func(s *setup) {
				s.alterSystem("synchronous_standby_names", "FIRST 1 (far, tidegate_"+s.get("slot.name")+")")
			},
			want: expected{check: "postgres-synchronous", level: doctor.Fail, seen: "commits would wait for NATS"},
		},
		{
			name: "every standby is synchronous", do: func(s *setup) { s.alterSystem("synchronous_standby_names", "*") },
			want: expected{check: "postgres-synchronous", level: doctor.Fail, seen: "commits would wait for NATS"},
		},
		{name: "waiting commits hidden", do: func(s *setup) {
			role := s.useRole("REPLICATION")
			s.createPublication(true)
			s.exec("GRANT SELECT ON outbox TO " + role)
			s.alterSystem("synchronous_standby_names", "far")
		}, want: expected{check: "role-monitor", level: doctor.Warn, seen: "without pg_monitor"}},
		{name: "every role may write logical messages", warnsBefore: 160000, do: func(s *setup) {}, want: expected{check: "postgres-messages", level: doctor.Warn, seen: "every role"}},
		{name: "no heartbeat", do: func(s *setup) {
			role := s.useRole("REPLICATION")
			s.createPublication(true)
			s.exec("GRANT SELECT ON outbox TO " + role)
			s.exec(`DO $$ BEGIN EXECUTE (SELECT format('REVOKE EXECUTE ON FUNCTION %s FROM PUBLIC', string_agg(oid::regprocedure::text, ', '))
				FROM pg_proc WHERE proname = 'pg_logical_emit_message'); END $$`)
		}, want: expected{check: "postgres-messages", level: doctor.Warn, seen: "no heartbeat"}},
		{name: "long transaction", do: func(s *setup) {
			s.openTransaction("INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('a', '1', 'e')")
			s.option.LongTransaction = time.Millisecond
		}, want: expected{check: "postgres-transactions", level: doctor.Warn, seen: "idle in transaction", byHand: func(s *setup) {
			s.admin("SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND state = 'idle in transaction'")
		}}},
	}
}

func slotCases() []fixCase {
	return []fixCase{
		{name: "another plug-in's slot", do: func(s *setup) {
			s.exec("SELECT pg_create_logical_replication_slot('" + s.get("slot.name") + "', 'test_decoding')")
		}, want: expected{check: "slot", level: doctor.Fail, seen: "test_decoding"}},
		{name: "another database's slot", do: func(s *setup) {
			name := s.get("slot.name")
			testkit.Exec(s, s.pg.URL("postgres"), "SELECT pg_create_logical_replication_slot('"+name+"', 'pgoutput')")
			s.Cleanup(func() { s.adminIn("postgres", "SELECT pg_drop_replication_slot('"+name+"')") })
		}, want: expected{check: "slot", level: doctor.Fail, seen: "belongs to database"}},
		{name: "a physical slot", do: func(s *setup) {
			name := s.get("slot.name")
			s.exec("SELECT pg_create_physical_replication_slot('" + name + "')")
			s.Cleanup(func() { s.admin("SELECT pg_drop_replication_slot('" + name + "')") })
		}, want: expected{check: "slot", level: doctor.Fail, seen: "physical"}},
		{name: "a slot for prepared transactions", do: func(s *setup) {
			s.createPublication(false)
			s.exec("SELECT pg_create_logical_replication_slot('" + s.get("slot.name") + "', 'pgoutput', false, true)")
		}, want: expected{check: "slot", level: doctor.Fail, seen: "two_phase"}},
		{name: "another program reads the slot", do: func(s *setup) {
			s.createPublication(true)
			s.readSlot()
		}, want: expected{check: "slot", level: doctor.Fail, seen: "is not a bridge"}},
		{name: "the slot is lost", own: true, do: func(s *setup) {
			s.runOnce()
			s.alterSystem("max_slot_wal_keep_size", "16MB")
			for range 6 {
				s.exec("SELECT pg_logical_emit_message(true, 'x', 'x')")
				s.exec("SELECT pg_switch_wal()")
			}
			s.exec("CHECKPOINT")
		}, want: expected{check: "slot", level: doctor.Fail, seen: "is lost", unstored: true}},
		{name: "missing slot, and create is false", do: func(s *setup) {
			s.createPublication(false)
			s.set("slot.create", false)
		}, want: expected{check: "start", level: doctor.Fail, seen: "slot.create is false"}},
		{name: "a copy of production", do: func(s *setup) {
			s.createPublication(true)
			s.saveCheckpoint(s.get("source.name"), publish.Identity{SystemID: "1", DatabaseOID: 5, Database: "production", Slot: s.get("slot.name")})
		}, want: expected{check: "history", level: doctor.Fail, seen: "production", alsoFailing: []string{"start"}}},
		{name: "the database was renamed", do: func(s *setup) {
			s.createPublication(true)
			s.saveCheckpoint("former", publish.Identity{
				SystemID:    testkit.Value[string](s, s.url, "SELECT system_identifier::text FROM pg_control_system()"),
				DatabaseOID: testkit.Value[uint32](s, s.url, "SELECT oid FROM pg_database WHERE datname = current_database()"),
				Database:    "former", Slot: s.get("slot.name"),
			})
		}, want: expected{check: "history", level: doctor.Fail, seen: `published as source "former"`}},
		{name: "the slot was dropped", own: true, do: func(s *setup) {
			s.useRandomIDs()
			s.runOnce()
			s.admin("SELECT pg_drop_replication_slot('" + s.get("slot.name") + "')")
		}, want: expected{check: "start", level: doctor.Fail, seen: "does not exist any more", unstored: true}},
	}
}

// useRandomIDs makes the ids of the outbox random, as Debezium's table has them, so that no column orders its rows.
func (s *setup) useRandomIDs() {
	s.exec("ALTER TABLE outbox ALTER id DROP IDENTITY; ALTER TABLE outbox ALTER id TYPE uuid USING gen_random_uuid(); ALTER TABLE outbox ALTER id SET DEFAULT gen_random_uuid()")
}

// readSlot reads the slot as another program would.
func (s *setup) readSlot() {
	u, err := url.Parse(s.url)
	if err != nil {
		s.Fatal(err)
	}
	q := u.Query()
	q.Set("replication", "database")
	u.RawQuery = q.Encode()
	conn, err := pgconn.Connect(s.Context(), u.String())
	if err == nil {
		err = pglogrepl.StartReplication(s.Context(), conn, s.get("slot.name"), 0,
			pglogrepl.StartReplicationOptions{PluginArgs: []string{"proto_version '1'", "publication_names '" + s.get("slot.publication") + "'"}})
	}
	if err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() { _ = conn.Close(s.Context()) })
}

// saveCheckpoint writes the checkpoint that a bridge with this source name would have written.
func (s *setup) saveCheckpoint(source string, of publish.Identity) {
	conn, err := publish.Connect(s.Context(), publish.Config{URL: s.nats.URL()}, testLog(), publish.Hooks{})
	if err != nil {
		s.Fatal(err)
	}
	defer conn.Close()
	end, err := decoder.ParseLSN(testkit.Value[string](s, s.url, "SELECT pg_current_wal_lsn()::text"))
	if err != nil {
		s.Fatal(err)
	}
	k, err := publish.OpenCheckpoints(s.Context(), conn, 1, jetstream.FileStorage)
	if err == nil {
		_, err = k.Load(s.Context(), source)
	}
	if err == nil {
		err = k.Save(s.Context(), slotlock.None, &publish.Checkpoint{Source: source, Identity: of, Confirmable: end, WrittenAt: time.Now()})
	}
	if err != nil {
		s.Fatal(err)
	}
}

// These settings take effect after a restart, so they are misconfigured together and fixed one by one.
func TestProposedFixesResolveProblemsThatNeedARestart(t *testing.T) {
	testkit.Long(t)
	pg := testkit.Postgres(t, testkit.Conf("wal_level", "replica"), testkit.Conf("max_replication_slots", "1"),
		testkit.Conf("max_prepared_transactions", "5"), testkit.HBA("host all postgres 127.0.0.1/32 trust"))
	nats := testkit.NATS(t)
	s := newSetup(t, pg, nats, "restart", pg.PlainDatabase(t))
	s.exec("SELECT pg_create_physical_replication_slot('taken')")
	for _, want := range []expected{
		{check: "postgres-wal-level", level: doctor.Fail, seen: "replica"},
		{check: "postgres-capacity", object: "slots", level: doctor.Fail, seen: "1 of 1"},
	} {
		for _, step := range s.find(s.runDoctor(), want).Fix {
			s.apply(step)
		}
	}
	if all := s.runDoctor(); doctor.Failed(all) > 0 {
		t.Fatalf("after the restart: %+v", all)
	}
	t.Run("prepared transaction", func(t *testing.T) {
		s := newSetup(t, pg, nats, "prepared", pg.PlainDatabase(t))
		s.openTransaction("INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('a', '1', 'e'); PREPARE TRANSACTION 'forgotten'")
		s.option.LongTransaction = time.Millisecond
		fix := s.find(s.runDoctor(), expected{check: "postgres-transactions", level: doctor.Warn, seen: "forgotten"}).Fix
		if len(fix) != 1 || fix[0].Kind != doctor.Do || !strings.Contains(fix[0].Text, "COMMIT PREPARED 'forgotten', or ROLLBACK PREPARED 'forgotten'") {
			t.Errorf("the fix must leave the choice between commit and rollback to the operator: %+v", fix)
		}
		s.exec("ROLLBACK PREPARED 'forgotten'")
	})
	t.Run("pg_hba.conf", func(t *testing.T) {
		s := newSetup(t, pg, nats, "hba", pg.PlainDatabase(t))
		role := s.useRole("REPLICATION")
		s.createPublication(true)
		s.exec("GRANT SELECT ON outbox TO " + role)
		s.checkFix(expected{check: "postgres-connection", level: doctor.Fail, seen: "no pg_hba.conf entry"})
	})
}
