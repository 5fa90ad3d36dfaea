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
	with := func(c fixCase, key string, value any) fixCase {
		cause := c.do
		c.do = func(s *setup) {
			cause(s)
			s.exec("INSERT INTO piers VALUES (1, 'north')")
			s.set("slot.snapshot", "publish")
			s.set("tables[0]."+key, value)
		}
		return c
	}
	secret := with(fix("ALTER TABLE piers ADD hmac_key text", true, doctor.Warn, "names: hmac_key"), "columns", []string{"name", "hmac_key"})
	secret.want.check, secret.want.byHand = "secrets", func(s *setup) { s.set("tables[0].columns", "name") }
	typo := with(fix("CREATE TYPE stage AS ENUM ('open'); ALTER TABLE piers ADD state stage", true, doctor.Warn, `"opne"`), "only.state", "opne")
	typo.want.byHand = func(s *setup) { s.set("tables[0].only.state", "open") }
	cases = append(cases, secret, typo,
		with(fix("ALTER TABLE piers SET UNLOGGED", true, doctor.Fail, "unlogged"), "key", "id"),
		with(fix("ALTER TABLE piers ADD UNIQUE (name)", true, doctor.Fail, "may be NULL"), "key", "name"),
		with(fix("ALTER TABLE piers ALTER name SET NOT NULL", true, doctor.Fail, "key (name)"), "key", "name"))
	if testkit.Value[bool](t, pg.URL("postgres"), "SELECT current_setting('server_version_num')::int < 180000") {
		cases = append(cases, fix("ALTER TABLE piers REPLICA IDENTITY DEFAULT", true, doctor.Warn, "not FULL"))
	}
	checkFixes(t, pg, testkit.NATS(t), "changes", true, cases)
}
