package grants

import (
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// privileged is do for a block that needs privileges. If they are missing, its error says who has them.
func (s *script) privileged(format string, args ...any) {
	who := "Run it as a superuser, or as a role that owns the tables and has CREATEROLE."
	switch {
	case s.provider.name != "self":
		who = "Run it as the service's administrator role, which must be a member of the tables' owner."
	case !s.cfg.Polls():
		who = "Run it as a superuser. Once the bridge's role exists with REPLICATION, the owner of the database and the tables may run it too."
	}
	s.do(`%sEXCEPTION WHEN insufficient_privilege THEN
  RAISE insufficient_privilege USING MESSAGE = format('role %%I may not run this script: %%s', current_user, SQLERRM),
    HINT = %s;
END`, strings.TrimSuffix(fmt.Sprintf(format, args...), "END"), pgquote.Literal(who))
}

// published returns the outboxes and tables as an SQL array.
func (s *script) published() string {
	names := outboxesOf(s.cfg)
	for _, t := range s.cfg.Tables {
		names = append(names, t.Table)
	}
	return "ARRAY[" + each(names, func(name string) string { return pgquote.Literal(pgquote.Table(name)) }) + "]::text[]"
}

// checkOwner fails for a role whose GRANT would only warn. The administrators of managed services may have rights that the catalog lacks.
func (s *script) checkOwner() {
	if s.provider.name != "self" {
		return
	}
	s.privileged(`DECLARE
  other text := (SELECT min(t) FROM unnest(%s) AS t WHERE NOT has_table_privilege(to_regclass(t), 'SELECT WITH GRANT OPTION'));
BEGIN
  IF other IS NOT NULL THEN
    RAISE insufficient_privilege USING MESSAGE = 'it does not own ' || other;
  END IF;
END`, s.published())
}

// end names the next command, and returns the script.
func (s *script) end(next string) string {
	s.section("The next step, if the role has its access.")
	s.do(`BEGIN
  IF (SELECT bool_and(has_table_privilege(r.oid, to_regclass(t), 'SELECT')) FROM pg_roles r, unnest(%s) AS t WHERE rolname = %s) THEN
    RAISE INFO 'next: %%', %s;
  END IF;
END`, s.published(), pgquote.Literal(s.role), pgquote.Literal(next))
	return s.text.String()
}
