package doctor_test

import (
	"slices"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// publishTables replaces the outbox by tables, and returns the bridge's role, which has no privilege on them.
func (s *setup) publishTables(tables ...string) (role string) {
	name := s.get("source.name")
	s.exec("CREATE PUBLICATION tidegate WITH (publish = 'insert', publish_via_partition_root = true)")
	delete(s.config, "outboxes")

	var entries []any
	for _, table := range tables {
		s.exec("CREATE TABLE " + table + " (id int PRIMARY KEY, name text, iban text)")
		entries = append(entries, map[string]any{"table": name + "." + table, "columns": "name", "subject": name + "." + table + ".{aggregate_id}"})
	}
	s.set("tables", entries)
	return s.useRole("REPLICATION")
}

// fixAll applies the fixes of all failed checks and of the warnings about tables once, and expects that none remains.
func (s *setup) fixAll() {
	s.Helper()
	failed := func() []doctor.Finding {
		return slices.DeleteFunc(s.runDoctor(), func(f doctor.Finding) bool {
			warnsOfTable := f.Level == doctor.Warn && f.Check == "changes"
			return f.Level != doctor.Fail && !warnsOfTable
		})
	}

	before := failed()
	if len(before) == 0 {
		s.Fatal("no check has failed")
	}
	for _, finding := range before {
		for _, step := range finding.Fix {
			s.apply(step)
		}
	}
	if after := failed(); len(after) > 0 {
		s.Fatalf("after %+v remains %+v", before, after)
	}
}

func TestOneRoundOfFixesPublishesSeveralTables(t *testing.T) {
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "several", pg.PlainDatabase(t))
	s.publishTables("piers", "buoys")
	s.exec("ALTER TABLE buoys REPLICA IDENTITY NOTHING")

	s.fixAll()
	s.exec("UPDATE piers SET name = ''; UPDATE buoys SET name = ''")
}

// TestTableStaysUnpublishedIfItsIdentityIsNotSet goes on after an error, as psql does.
func TestTableStaysUnpublishedIfItsIdentityIsNotSet(t *testing.T) {
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "busy", pg.PlainDatabase(t))
	s.publishTables("piers")
	s.exec("ALTER TABLE piers REPLICA IDENTITY NOTHING")
	problem := s.find(s.runDoctor(), expected{check: "changes", level: doctor.Fail, seen: "no replica identity"})

	application, psql := s.openTransaction("SELECT FROM piers"), testkit.Connect(t, s.url)
	for _, step := range problem.Fix {
		for rest := step.Text; step.Kind == doctor.SQL && rest != ""; {
			var statement string
			statement, rest, _ = pgquote.Cut(rest, "; ")
			_, err := psql.Exec(t.Context(), statement)
			t.Log(statement, err)
		}
	}
	if _, err := application.Exec(t.Context(), "UPDATE piers SET name = ''; COMMIT"); err != nil {
		t.Fatal(err)
	}
	s.fixAll()
}

func TestAddingAnOutboxKeepsItsDeletesWorking(t *testing.T) {
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "keyless", pg.PlainDatabase(t))
	s.exec("ALTER TABLE outbox REPLICA IDENTITY NOTHING; CREATE PUBLICATION tidegate")

	for _, step := range s.find(s.runDoctor(), expected{check: "publication", level: doctor.Fail, seen: "does not publish"}).Fix {
		s.apply(step)
		s.exec("DELETE FROM outbox")
	}
	s.find(s.runDoctor(), expected{check: "publication", level: doctor.OK, seen: "every insert"})
}

func TestFixesOfGrantsKeepAColumnPrivate(t *testing.T) {
	t.Parallel()
	pg, nats := testkit.SharedPostgres(t), testkit.NATS(t)
	table := func(s *setup) string {
		role := s.publishTables("piers")
		s.exec("ALTER TABLE piers ADD version int, ADD geom geometry")
		s.fixAll()
		return role
	}
	features := func(s *setup) string {
		role := s.useRole("REPLICATION")
		s.exec(`DROP TABLE outbox; CREATE TABLE piers (id int PRIMARY KEY, name text, iban text, version int, geom geometry);
			CREATE TABLE outbox (id bigint PRIMARY KEY, feature_id bigint, feature_version bigint, event_type text, routing_key text, schema_version text);
			GRANT SELECT ON outbox TO ` + role)
		s.createPublication(false)
		s.set("outboxes[0].kind", "feature")
		s.set("outboxes[0].feature", map[string]any{"table": s.get("source.name") + ".piers", "properties": "name"})
		s.set("outboxes[0].subject", s.get("source.name")+".{h3}")
		return role
	}

	for name, publish := range map[string]func(*setup) string{"table": table, "features": features} {
		t.Run(name, func(t *testing.T) {
			s := newSetup(t, pg, nats, "narrow_"+name, pg.Database(t))
			role := publish(s)
			s.exec("REVOKE SELECT ON piers FROM " + role + "; GRANT SELECT (id, name, version, geom) ON piers TO " + role)

			for _, lost := range []string{"USAGE ON SCHEMA app", "SELECT (name) ON piers", "SELECT ON spatial_ref_sys"} {
				s.exec("REVOKE " + lost + " FROM PUBLIC, " + role)
				s.fixAll()
				if testkit.Value[bool](t, s.url, "SELECT has_column_privilege($1, 'piers', 'iban', 'SELECT')", role) {
					t.Fatalf("the fix for %s has opened the private column", lost)
				}
			}
		})
	}
}
