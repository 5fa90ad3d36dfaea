package remove_test

import (
	"regexp"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestUninstallDropsOnlyRolesWithoutOtherUses(t *testing.T) {
	beginWithProgram(t)
	s := newSite(t, "wal", testkit.SharedPostgres(t), testkit.NATS(t)).withSource("app")
	s.addInbox("{admin}")
	s.exec("{admin}", `GRANT USAGE ON SCHEMA tidegate_inbox TO {bridge}; GRANT SELECT ON ALL TABLES IN SCHEMA tidegate_inbox TO {bridge};
			GRANT UPDATE (retry_at), DELETE ON tidegate_inbox.parked TO {bridge};
			CREATE ROLE {bridge}_maintain LOGIN; GRANT SELECT, DELETE ON {name} TO {bridge}_maintain; CREATE TABLE orders ()`)
	s.exec("postgres", "ALTER TABLE {name} OWNER TO {app}; GRANT {app} TO {bridge}_maintain")

	out := s.run(3, "remove", "--yes", s.name)
	s.wantTexts(out, "you: publication {name}, as role {admin}", "they still look pending to a former relay", "DROP ROLE {bridge};")
	s.exec("{admin}", "DROP PUBLICATION {name}")

	for _, use := range []struct{ add, undo, says string }{
		{"GRANT SELECT ON orders TO {bridge}", "REVOKE ALL ON orders FROM {bridge}", "has privileges of its own on table public.orders"},
		{"GRANT INSERT ON {name} TO {bridge}", "REVOKE INSERT ON {name} FROM {bridge}", "has privileges of its own on table public.{name}"},
		{"GRANT pg_read_all_stats TO {bridge}", "REVOKE pg_read_all_stats FROM {bridge}", "is a member of role pg_read_all_stats"},
		{"GRANT {bridge} TO {app}", "REVOKE {bridge} FROM {app}", "has the member {app}"},
		{"ALTER ROLE {bridge} CREATEDB", "ALTER ROLE {bridge} NOCREATEDB", "may create databases"},
	} {
		s.exec("postgres", use.add)
		out := s.run(0, "remove")
		s.wantTexts(out, "role {bridge}, which may have other uses: it "+use.says, "DROP ROLE {bridge}_maintain;")
		if strings.Contains(out, s.expand("DROP ROLE {bridge};")) {
			s.Errorf("after %s, the role is dropped:\n%s", use.add, out)
		}
		s.exec("postgres", use.undo)
	}

	// The records are gone, so only a person can tell whose the roles are.
	s.wantTexts(s.run(0, "remove", "--json"), `"uninstall_sql": []`)
	out = s.run(0, "remove")
	s.wantTexts(out, "first check that no other environment")
	for _, item := range regexp.MustCompile(`(?m)^  - as (.*)\n((?:      .*;\n)+)`).FindAllStringSubmatch(out, -1) {
		role, isNamed := strings.CutPrefix(item[1], "role ")
		if !isNamed {
			role = map[string]string{"a role with CREATEROLE": "{admin}", "a superuser": "postgres"}[item[1]]
		}
		s.exec("postgres", "SET SESSION AUTHORIZATION "+role+";"+item[2])
	}
	if left := testkit.Column[string](s, s.superuser, s.expand("SELECT rolname::text FROM pg_roles WHERE starts_with(rolname, '{bridge}')")); len(left) > 0 {
		s.Errorf("roles %q are left after:\n%s", left, out)
	}
}

func TestUninstallDropsTheTriggersOfTheCommitOrder(t *testing.T) {
	beginWithProgram(t)
	s := newSite(t, "poll", testkit.SharedPostgres(t), testkit.NATS(t))
	s.exec("{admin}", createOutbox+`; ALTER TABLE {name} ADD seq bigint GENERATED ALWAYS AS IDENTITY,
		ADD aggregate_version bigint, ADD headers jsonb, ADD traceparent text`)
	testkit.Exec(s, s.url("{admin}"), s.run(0, "init", "--sql"))
	s.publishSeed()
	const ours = `SELECT (SELECT count(*) FROM pg_trigger WHERE starts_with(tgname, 'tidegate_'))
		+ (SELECT count(*) FROM pg_proc WHERE starts_with(proname, 'tidegate_'))`
	if n := testkit.Value[int](s, s.superuser, ours); n != 4 {
		s.Fatalf("there are %d triggers and functions", n)
	}

	out := s.run(0, "remove", "--yes", s.name)
	for _, drop := range regexp.MustCompile(`DROP TRIGGER .*;`).FindAllString(out, -1) {
		s.exec("{admin}", drop)
	}
	if n := testkit.Value[int](s, s.superuser, ours); n != 0 {
		s.Errorf("%d triggers and functions are left after:\n%s", n, out)
	}
	s.exec("{admin}", insertEvent)
}
