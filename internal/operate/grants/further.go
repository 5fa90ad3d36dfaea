package grants

import (
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
)

// A stop of the script also names what its later parts need, so that the user can ask each role once.

// owners returns a query for the owners of the published tables, in the column relowner.
func (s *script) owners() string {
	return "SELECT DISTINCT relowner FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace, unnest(" + s.published() + ") AS t\n" +
		"        WHERE parse_ident(t) = ARRAY[nspname, relname]::text[]"
}

// furtherOwners returns an SQL expression for a line that names the tables' owners. It is NULL if the role that runs the script acts as all.
func (s *script) furtherOwners() string {
	return "(SELECT 'The script also needs a run as the owner of the tables: ' || string_agg(relowner::regrole::text, ', ') || '.'\n" +
		"      FROM (" + s.owners() + ") AS owners HAVING NOT bool_and(pg_has_role(relowner, 'USAGE')))"
}

// furtherGrants returns an SQL expression for the grants of some queries, listed under their grantors. It is NULL if there is none.
// Each query has the columns grantor and statement.
func furtherGrants(queries []string) string {
	if len(queries) == 0 {
		return "NULL"
	}
	return fmt.Sprintf(`(SELECT string_agg(format(E'The script also needs this from role %%s:\n%%s', grantor, statements), chr(10) ORDER BY grantor)
      FROM (SELECT grantor, string_agg(statement || ';', chr(10) ORDER BY statement) AS statements FROM (
      %s) AS needs GROUP BY grantor) AS further)`, strings.Join(queries, "\n      UNION ALL "))
}

// toPublish returns the query, if any, for the grant without which the tables' owner cannot create the publication.
func (s *script) toPublish() []string {
	if s.cfg.Polls() {
		return nil
	}
	return []string{fmt.Sprintf(`SELECT datdba::regrole::text AS grantor, format('GRANT CREATE ON DATABASE %%I TO %%s', datname, owner::regrole) AS statement
      FROM pg_database d, (SELECT min(relowner) AS owner FROM (%s) AS owners HAVING count(*) = 1) AS sole
      WHERE datname = current_database() AND NOT has_database_privilege(owner, d.oid, 'CREATE')
        AND NOT (pg_has_role(owner, 'USAGE') AND has_database_privilege(d.oid, 'CREATE'))
        AND NOT EXISTS (SELECT FROM pg_publication WHERE pubname = %s)`, s.owners(), pgquote.Literal(s.cfg.Slot.Publication))}
}

// beyondOwners returns the query, if any, for the grants that a role lacks and that the tables' owners cannot give.
func (s *script) beyondOwners(role string, needs []privilege.Need) []string {
	if len(needs) == 0 {
		return nil
	}
	return []string{fmt.Sprintf(`SELECT grantor, statement FROM (%s) AS missing
      WHERE NOT EXISTS (SELECT FROM (%s) AS owners WHERE pg_has_role(relowner, grantor::regrole::oid, 'USAGE'))`,
		privilege.MissingSQL(pgquote.Literal(role), needs), s.owners())}
}
