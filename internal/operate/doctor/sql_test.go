package doctor_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// useReader makes the bridge log in as a role that has what it needs, and then runs sql with that role for {role}.
func (s *setup) useReader(sql string) {
	role := s.useRole("REPLICATION")
	s.createPublication(false)
	s.exec(strings.ReplaceAll("GRANT SELECT ON outbox TO {role}; "+sql, "{role}", role))
}

func TestProposedSQLResolvesPrivilegeProblems(t *testing.T) {
	after := func(sql string) func(*setup) { return func(s *setup) { s.useReader(sql) } }
	uncounted := expected{check: "subjects", level: doctor.Unknown, seen: "how many subjects", alsoFailing: []string{"start", "reads", "table", "publication"}}
	checkFixes(t, testkit.SharedPostgres(t), testkit.NATS(t), "priv", true, []fixCase{
		{
			name: "connection limit", do: after("ALTER ROLE {role} CONNECTION LIMIT 0"),
			want: expected{check: "postgres-connection", level: doctor.Fail, seen: "too many connections"},
		},
		{
			name: "no role", own: true, do: after("DROP OWNED BY {role}; DROP ROLE {role}"),
			want: expected{check: "postgres-connection", level: doctor.Fail, seen: "does not exist"},
		},
		{
			name: "system identifier hidden", own: true, do: after("REVOKE EXECUTE ON FUNCTION pg_control_system(), pg_control_checkpoint() FROM PUBLIC"),
			want: expected{check: "postgres-same", level: doctor.Unknown, seen: "system identifier"},
		},
		{name: "subjects without SELECT", do: after("REVOKE SELECT ON outbox FROM {role}"), want: uncounted},
		{name: "subjects without USAGE", do: after("REVOKE USAGE ON SCHEMA app FROM {role}"), want: uncounted},
		{name: "subjects under row security", do: after("ALTER TABLE outbox ENABLE ROW LEVEL SECURITY"), want: uncounted},
	})
}

func TestProposedSQLRunsOnUnusualTables(t *testing.T) {
	checkFixes(t, testkit.SharedPostgres(t), testkit.NATS(t), "odd", true, []fixCase{
		{name: "unlogged partition whose name needs quotes", do: func(s *setup) {
			s.partition()
			s.exec(`ALTER TABLE rest SET UNLOGGED; ALTER TABLE rest RENAME TO "The ""rest""; it's"`)
		}, want: expected{check: "table", level: doctor.Fail, seen: "unlogged"}},
		{name: "outbox published as its parent", own: true, do: func(s *setup) {
			s.exec(`ALTER TABLE outbox ALTER id DROP IDENTITY; CREATE SEQUENCE ids; ALTER TABLE outbox ALTER id SET DEFAULT nextval('ids');
				CREATE TABLE "A b" (LIKE outbox) PARTITION BY LIST (event_type); ALTER TABLE "A b" ATTACH PARTITION outbox DEFAULT;
				CREATE PUBLICATION tidegate FOR TABLE outbox, "A b" WITH (publish = 'insert, update', publish_via_partition_root = true)`)
		}, want: expected{check: "publication", level: doctor.Fail, seen: "under that name"}},
		{name: "other table with a child", own: true, do: func(s *setup) {
			s.exec(`CREATE TABLE "A b" (); CREATE TABLE child () INHERITS ("A b"); CREATE PUBLICATION tidegate FOR TABLE outbox, "A b" WITH (publish = 'insert, update')`)
		}, want: expected{check: "publication", level: doctor.Warn, seen: "not outboxes"}},
		{name: "other table with partitions", own: true, do: func(s *setup) {
			s.exec(`CREATE TABLE "A b" (id int) PARTITION BY LIST (id); CREATE TABLE one PARTITION OF "A b" FOR VALUES IN (1);
				CREATE TABLE rest PARTITION OF "A b" DEFAULT; CREATE PUBLICATION tidegate FOR TABLE outbox, "A b" WITH (publish = 'insert, update')`)
		}, want: expected{check: "publication", level: doctor.Warn, seen: "not outboxes"}},
		{name: "no replica identity, and another reader", own: true, do: func(s *setup) {
			s.exec("CREATE PUBLICATION tidegate FOR TABLE outbox; ALTER TABLE outbox DROP CONSTRAINT outbox_pkey")
			s.exec("SELECT pg_create_logical_replication_slot('s_reader', 'pgoutput')")
			s.Cleanup(func() {
				s.admin("SELECT pg_drop_replication_slot('s_reader'); DELETE FROM " + s.get("source.name") + ".outbox")
			})
		}, want: expected{check: "publication", level: doctor.Fail, seen: "no replica identity"}},
		{name: "changes of a dropped table", own: true, do: func(s *setup) {
			if _, err := migrations.Up(s.Context(), s.url, migrations.Options{}); err != nil {
				s.Fatal(err)
			}
			s.exec("CREATE TABLE gone (); INSERT INTO tidegate.uncaptured_rows (relation, problem) VALUES ('gone', 'x'); DROP TABLE gone")
		}, want: expected{check: "uncaptured", level: doctor.Warn, seen: ": 1"}},
	})
}
