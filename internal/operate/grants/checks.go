package grants

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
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
	s.refusable(fmt.Sprintf(format, args...), s.ownerHint(s.published()))
}

// tablesSetting holds the result of published in the session that runs the script.
const tablesSetting = "tidegate.script_tables"

// privilegedFor is privileged for a block that each table has. Its hint takes the other tables from tablesSetting, or the script would grow with
// the square of their number. If a pooler has moved the script to another session, the hint names only the owner of this table.
func (s *script) privilegedFor(table, format string, args ...any) {
	tables := "ARRAY[" + pgquote.Literal(pgquote.Table(table)) + "]::text[]"
	if s.hasSeveralTables() {
		tables = "coalesce(nullif(current_setting('" + tablesSetting + "', true), '')::text[], " + tables + ")"
	}
	s.refusable(fmt.Sprintf(format, args...), s.ownerHint(tables))
}

// rememberTables sets tablesSetting for the calls of privilegedFor that follow.
func (s *script) rememberTables() {
	if s.hasSeveralTables() {
		s.comment("If one of the next blocks lacks a privilege, its hint names the owners of these tables. The setting ends with the session.")
		s.do("BEGIN\n  PERFORM set_config('%s', %s::text, false);\nEND", tablesSetting, s.published())
	}
}

func (s *script) hasSeveralTables() bool { return len(s.cfg.Outboxes)+len(s.cfg.Tables) > 1 }

// refusable writes a block that stops the script with a hint, an SQL expression, if a privilege is missing.
func (s *script) refusable(block, hint string) {
	s.do("%s"+refusal, strings.TrimSuffix(block, "END"), hint)
}

// ownerHint returns the hint for an SQL array of tables.
func (s *script) ownerHint(tables string) string {
	return fmt.Sprintf(ownerHint, !s.cfg.Polls(), tables)
}

// published returns the outboxes and tables as an SQL array.
func (s *script) published() string {
	names := slices.Concat(s.outboxes.names(), s.tables.names())
	return "ARRAY[" + each(names, func(name string) string { return pgquote.Literal(pgquote.Table(name)) }) + "]::text[]"
}

// checkOwner writes a block that stops the script for a role whose GRANT would only warn. It comes after the roles are created, so that an
// administrator who owns no table can run that part.
// On a managed service it tries a GRANT, since administrators there may have rights that the catalog lacks. If the role may read a column
// already, that GRANT goes to the table's owner, so that it widens nothing.
func (s *script) checkOwner() {
	s.section("The rest needs the owner of the tables.")
	further := slices.Concat(s.toPublish(), s.beyondOwners(s.role, s.bridgeNeeds()), s.beyondOwners(s.maintainer, s.maintained.toCheck()))
	hint := joinLines([]string{s.ownerHint(s.published()), furtherGrants(further)})

	s.refusable(fmt.Sprintf(`DECLARE
  other text;
BEGIN
  FOR other IN SELECT t FROM unnest(%[1]s) AS t
    WHERE NOT has_table_privilege(to_regclass(t), 'SELECT WITH GRANT OPTION') ORDER BY t
  LOOP
    IF %[2]s THEN
      EXECUTE format('GRANT SELECT ON %%s TO %%I', other, CASE WHEN NOT has_any_column_privilege(%[3]s, other, 'SELECT') THEN %[3]s
        ELSE (SELECT pg_get_userbyid(relowner)::text FROM pg_class WHERE oid = other::regclass) END); -- only a trial: the owner has that privilege
      CONTINUE WHEN has_any_column_privilege(%[3]s, other, 'SELECT');
    END IF;
    RAISE insufficient_privilege USING MESSAGE = 'it does not own ' || other;
  END LOOP;
END`, s.published(), s.managed(), pgquote.Literal(s.role)), hint)
}

// checkGrants writes a block that stops the script if a role still lacks a privilege, and names who can grant it.
func (s *script) checkGrants(role string, needs []privilege.Need) {
	if len(needs) == 0 {
		return
	}
	s.section("A GRANT of what another role owns has no effect. This checks that role " + copyable(role, "<role>") + " has got everything.")
	s.do(`DECLARE
  advice text;
BEGIN
  SELECT string_agg(format(E'Have %%s run this, then run this script again:\n%%s', grantor, statements), chr(10) ORDER BY grantor) INTO advice
  FROM (SELECT grantor, string_agg(statement || ';', chr(10)) AS statements FROM (
    %s) AS missing GROUP BY grantor) AS lacking;
  IF advice IS NOT NULL THEN
    RAISE insufficient_privilege USING MESSAGE = format('role %%I cannot finish this script: it may not grant all that role %%I needs', current_user, %s),
      HINT = advice;
  END IF;
END`, privilege.MissingSQL(pgquote.Literal(role), needs), pgquote.Literal(role))
}

// bridgeNeeds returns the privileges on tables that the script grants to the bridge.
func (s *script) bridgeNeeds() []privilege.Need {
	checked := s.ofBridge().toCheck()
	if len(s.features) > 0 {
		checked = append(checked, privilege.ToRead(privilege.SpatialReferences)...)
	}
	return checked
}

// end checks the grants, names the next command, and returns the script.
func (s *script) end(next string) string {
	s.checkGrants(s.role, s.bridgeNeeds())
	s.checkGrants(s.maintainer, s.maintained.toCheck())

	s.section("The next step, if the role has its access.")
	s.do(`BEGIN
  IF (SELECT bool_and(has_any_column_privilege(r.oid, to_regclass(t), 'SELECT')) FROM pg_roles r, unnest(%s) AS t WHERE rolname = %s) THEN
    RAISE INFO 'next: %%', %s;
  END IF;
END`, s.published(), pgquote.Literal(s.role), pgquote.Literal(next))
	return s.text.String()
}
