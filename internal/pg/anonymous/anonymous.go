// Package anonymous writes the SQL that keeps visitors of a database's HTTP API out of what tidegate creates. Some services grant every
// new table to their roles by default privileges. Grants to other roles stay.
package anonymous

import (
	"regexp"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Roles is a query for the oids of the roles that Supabase, Neon and PostgREST give to visitors. Whoever signs up is "authenticated".
const Roles = "SELECT oid FROM pg_roles WHERE rolname IN ('anon', 'anonymous', 'authenticated', 'web_anon')"

// tableGrants selects the grants on the tables in the variable names, on their partitions, and on their sequences.
const tableGrants = `SELECT 'TABLE ' || oid::regclass, relowner, relacl FROM unnest(names::regclass[]) AS t, pg_class
               WHERE oid = ANY (t::oid || ARRAY(SELECT objid FROM pg_depend WHERE classid = 'pg_class'::regclass
                                AND refclassid = classid AND refobjid = t AND deptype IN ('a', 'i')))`

const functionGrants = `SELECT 'FUNCTION ' || oid::regprocedure, proowner, proacl FROM unnest(names::regprocedure[]) AS f JOIN pg_proc ON oid = f`

var creates = regexp.MustCompile(`(?m)^CREATE (?:TABLE IF NOT EXISTS|OR REPLACE VIEW) ([\w.]+)`)

// RevokeNew extends one of tidegate's own scripts, so that it revokes on the tables and views that it creates, atomically. Those that
// exist already keep their privileges. GRANT statements must end the script, and keep their effect.
func RevokeNew(script string) string {
	var names []string
	for _, match := range creates.FindAllStringSubmatch(script, -1) {
		names = append(names, pgquote.Escaped(match[1]))
	}
	if len(names) == 0 {
		return script
	}
	from, to := creates.FindStringIndex(script)[0], len(script)
	if i := strings.Index(script, "\nGRANT "); i >= 0 {
		to = i + 1
	}
	missing := "ARRAY(SELECT n FROM unnest(ARRAY[" + strings.Join(names, ", ") + "]) AS n WHERE to_regclass(n) IS NULL)"
	return script[:from] + block(missing, script[from:to], tableGrants) + script[to:]
}

// RevokeTable returns the statement that revokes on a table, its partitions and its sequences. name is written as in SQL.
func RevokeTable(name string) string {
	return block("ARRAY["+pgquote.Escaped(name)+"]", "", tableGrants)
}

// RevokeFunction returns the statement that revokes on a function. signature is written as in SQL.
func RevokeFunction(signature string) string {
	return block("ARRAY["+pgquote.Escaped(signature)+"]", "", functionGrants)
}

// block returns one statement that evaluates names, runs create, and revokes.
func block(names, create, grants string) string {
	body := `
DECLARE
    names    text[] := ` + names + `;
    visitors oid[]  := ARRAY(` + Roles + `);
    command  text;
BEGIN
` + create + `    -- Undo default privileges of anonymous roles, and those of PUBLIC if there are such roles.
    FOR command IN SELECT DISTINCT format('REVOKE ALL ON %s FROM %s CASCADE', o.name, coalesce(nullif(a.grantee, 0)::regrole::text, 'PUBLIC'))
        FROM (` + grants + `) AS o (name, owner, acl), aclexplode(o.acl) AS a
       WHERE a.grantee <> o.owner AND (a.grantee = ANY (visitors) OR a.grantee = 0 AND visitors <> '{}')
    LOOP
        EXECUTE command;
    END LOOP;
END `
	return "DO " + pgquote.Dollar("private", body) + ";\n"
}
