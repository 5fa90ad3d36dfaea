package grants

import (
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// ifMissing returns PL/pgSQL that runs the grant unless the role has its privileges, which may be through another role.
func (g grant) ifMissing(role string) string {
	if !g.whole {
		return g.readIfMissing(role, "false")
	}

	subject := pgquote.Literal(role) + ", " + pgquote.Literal(pgquote.Table(g.table))
	has := []string{"has_table_privilege(" + subject + ", 'SELECT')"}
	for _, column := range g.updates {
		has = append(has, "has_column_privilege("+subject+", "+pgquote.Literal(column)+", 'UPDATE')")
	}
	if g.deletes {
		has = append(has, "has_table_privilege("+subject+", 'DELETE')")
	}
	return "IF NOT (" + strings.Join(has, " AND ") + ") THEN\n" + grantList{g}.onTables(role)[0] + ";\n  END IF;"
}

// readIfMissing returns PL/pgSQL that lets a role read the grant's columns. A role that may read no column gets the whole table. Any other gets
// only the columns that it lacks, so that a narrowed grant stays narrow. alsoNeeded is a condition on pg_attribute for further columns.
func (g grant) readIfMissing(role, alsoNeeded string) string {
	table := pgquote.Table(g.table)
	return fmt.Sprintf(`DECLARE
    lacking text := (SELECT string_agg(quote_ident(attname), ', ') FROM pg_attribute WHERE attrelid = %[1]s::regclass AND attnum > 0
      AND (attname = ANY (ARRAY[%[5]s]::name[]) OR %[6]s) AND NOT has_column_privilege(%[3]s, attrelid, attnum, 'SELECT'));
  BEGIN
    IF NOT has_any_column_privilege(%[3]s, %[1]s, 'SELECT') THEN
      GRANT SELECT ON %[2]s TO %[4]s;
    ELSIF lacking IS NOT NULL THEN
      EXECUTE format('GRANT SELECT (%%s) ON %%s TO %%I', lacking, %[1]s, %[3]s);
    END IF;
  END;`, pgquote.Literal(table), table, pgquote.Literal(role), pgquote.Ident(role), each(g.columns, pgquote.Literal), alsoNeeded)
}

// ifMissing is grant.ifMissing for each of the grants.
func (l grantList) ifMissing(role string) string {
	steps := make([]string, len(l))
	for i, g := range l {
		steps[i] = g.ifMissing(role)
	}
	return strings.Join(steps, "\n  ")
}
