package grants

import (
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// ifMissing returns PL/pgSQL that runs the grant unless the role has its privileges, which may be through another role. Those of PUBLIC
// do not count, because they are often revoked.
func (g grant) ifMissing(role string) string {
	if !g.whole {
		return g.readIfMissing(role, "false")
	}

	table := pgquote.Literal(pgquote.Table(g.table))
	has := []string{hasOwn("table", role, table+", 'SELECT'")}
	for _, column := range g.updates {
		has = append(has, hasOwn("column", role, table+", "+pgquote.Literal(column)+", 'UPDATE'"))
	}
	if g.deletes {
		has = append(has, hasOwn("table", role, table+", 'DELETE'"))
	}
	return "IF NOT (" + strings.Join(has, "\n    AND ") + ") THEN\n" + grantList{g}.onTables(role)[0] + ";\n  END IF;"
}

// hasOwn returns the condition that a role has a privilege on a table or column, and PUBLIC has not. arguments follow the role in the call.
func hasOwn(object, role, arguments string) string {
	return fmt.Sprintf("has_%[1]s_privilege(%[2]s, %[3]s) AND NOT has_%[1]s_privilege('public', %[3]s)", object, pgquote.Literal(role), arguments)
}

// readIfMissing returns PL/pgSQL that lets a role read the grant's columns. A role with grants on columns gets only those that it lacks, so
// that a narrowed grant stays narrow. Any other gets the whole table. alsoNeeded is a condition on pg_attribute for further columns.
func (g grant) readIfMissing(role, alsoNeeded string) string {
	table := pgquote.Table(g.table)
	return fmt.Sprintf(`DECLARE
    lacking text := (SELECT string_agg(quote_ident(attname), ', ') FROM pg_attribute WHERE attrelid = %[1]s::regclass AND attnum > 0
      AND (attname = ANY (ARRAY[%[5]s]::name[]) OR %[6]s) AND NOT has_column_privilege(%[3]s, attrelid, attnum, 'SELECT'));
    narrowed boolean := EXISTS (SELECT FROM pg_attribute, aclexplode(attacl) WHERE attrelid = %[1]s::regclass AND NOT attisdropped
      AND privilege_type = 'SELECT' AND grantee <> 0 AND pg_has_role(%[3]s, grantee, 'USAGE'));
  BEGIN
    IF NOT narrowed AND NOT (%[7]s) THEN
      GRANT SELECT ON %[2]s TO %[4]s;
    ELSIF lacking IS NOT NULL THEN
      EXECUTE format('GRANT SELECT (%%s) ON %%s TO %%I', lacking, %[1]s, %[3]s);
    END IF;
  END;`, pgquote.Literal(table), table, pgquote.Literal(role), pgquote.Ident(role), each(g.columns, pgquote.Literal), alsoNeeded,
		hasOwn("table", role, pgquote.Literal(table)+", 'SELECT'"))
}

// ifMissing is grant.ifMissing for each of the grants.
func (l grantList) ifMissing(role string) string {
	steps := make([]string, len(l))
	for i, g := range l {
		steps[i] = g.ifMissing(role)
	}
	return strings.Join(steps, "\n  ")
}
