package grants

import (
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// refusal ends a block. If a privilege is missing, it raises an error whose hint is an SQL expression.
const refusal = `EXCEPTION WHEN insufficient_privilege THEN
  RAISE insufficient_privilege USING MESSAGE = format('role %%I cannot finish this script: %%s', current_user, SQLERRM),
    HINT = %s;
END`

// ownerHint says who can go on. It finds the tables by name, as a cast would need a privilege on their schemas.
const ownerHint = `(SELECT CASE
      WHEN count(DISTINCT relowner) > 1 AND NOT bool_and(pg_has_role(relowner, 'USAGE')) THEN
        format('Run this script again as a member of all the tables'' owners: %%s.', string_agg(DISTINCT relowner::regrole::text, ', '))
      WHEN NOT bool_and(pg_has_role(relowner, 'USAGE')) THEN
        format('Run this script again as %%s, which owns the tables.', min(relowner::regrole::text))
      WHEN %t AND NOT has_database_privilege(current_database(), 'CREATE') THEN
        format(E'Have the owner of the database run this, then run this script again:\nGRANT CREATE ON DATABASE %%I TO %%I;', current_database(), current_user)
      ELSE 'Run this script again as a role that also owns what the error names, or as a superuser.' END
      FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace, unnest(%s) AS t
      WHERE parse_ident(t) = ARRAY[nspname, relname]::text[])`

// privileged is do for a block that needs the tables' owner. Any other role is told who that is.
// The block must end with END, and have no EXCEPTION clause.
func (s *script) privileged(format string, args ...any) {
	body := strings.TrimSuffix(fmt.Sprintf(format, args...), "END")
	s.do("%s"+refusal, body, fmt.Sprintf(ownerHint, !s.cfg.Polls(), s.published()))
}

// published returns the outboxes and tables as an SQL array.
func (s *script) published() string {
	names := outboxesOf(s.cfg)
	for _, t := range s.cfg.Tables {
		names = append(names, t.Table)
	}
	return "ARRAY[" + each(names, func(name string) string { return pgquote.Literal(pgquote.Table(name)) }) + "]::text[]"
}

// checkOwner writes a block that stops the script for a role whose GRANT would only warn. It comes after the roles are created, so that an
// administrator who owns no table can run that part.
func (s *script) checkOwner() {
	s.section("The rest needs the owner of the tables.")
	if s.provider.name != "self" {
		s.tryGrant()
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

// tryGrant judges by the effect of a GRANT, since the administrators of managed services may have rights that the catalog lacks.
// It tries only the outboxes, and the GRANT stays in effect.
func (s *script) tryGrant() {
	for _, name := range s.outboxes {
		table := pgquote.Table(name)
		s.privileged(`BEGIN
  GRANT SELECT ON %s TO %s;
  IF NOT has_table_privilege(%s, %s, 'SELECT') THEN
    RAISE insufficient_privilege USING MESSAGE = 'it does not own ' || %[4]s;
  END IF;
END`, table, pgquote.Ident(s.role), pgquote.Literal(s.role), pgquote.Literal(table))
	}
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
