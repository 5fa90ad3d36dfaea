package doctor_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestProposedFixesResolveProblemsOfPublishedTables(t *testing.T) {
	fix := func(sql string, create bool, level doctor.Level, seen string) fixCase {
		return fixCase{name: seen, want: expected{check: "changes", object: "piers", level: level, seen: seen}, do: func(s *setup) {
			name := s.get("source.name")
			s.exec("CREATE PUBLICATION tidegate WITH (publish = 'insert', publish_via_partition_root = true)")
			s.exec("CREATE TABLE piers (id int PRIMARY KEY, name text); ALTER TABLE piers REPLICA IDENTITY FULL; " + sql)
			delete(s.config, "outboxes")
			s.set("tables", []any{map[string]any{"table": name + ".piers", "columns": "name", "subject": name + ".{aggregate_id}"}})
			if !create {
				s.exec("GRANT SELECT ON piers TO " + s.useRole("REPLICATION"))
			}
		}}
	}
	pg := testkit.SharedPostgres(t)
	cases := []fixCase{fix("ALTER TABLE piers DROP id", true, doctor.Fail, "no primary key"), fix("", false, doctor.Fail, "has no CREATE")}
	if testkit.Value[bool](t, pg.URL("postgres"), "SELECT current_setting('server_version_num')::int < 180000") {
		cases = append(cases, fix("ALTER TABLE piers REPLICA IDENTITY DEFAULT", true, doctor.Warn, "not FULL"))
	}
	checkFixes(t, pg, testkit.NATS(t), "changes", true, cases)
}
