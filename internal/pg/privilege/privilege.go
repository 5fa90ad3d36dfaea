// Package privilege finds the grants that a role lacks on tables, and who can give them. It takes no lock, and needs no privilege itself.
package privilege

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Need is a privilege on a table. It includes USAGE on the table's schema, and CONNECT on the database.
type Need struct {
	Privilege string // such as SELECT
	Table     string // schema.table, or SpatialReferences
	Column    string // a name, AnyColumn, or "" for the whole table
}

// AnyColumn accepts a privilege on some of a table's columns. If there is none, the grant is for the whole table.
const AnyColumn = "*"

// SpatialReferences is the table of PostGIS that every geometry look-up reads. It lies in the schema of the extension.
const SpatialReferences = "spatial_ref_sys"

// ToRead returns the needs of a role that reads tables.
func ToRead(tables ...string) (needs []Need) {
	for _, table := range tables {
		needs = append(needs, Need{Privilege: "SELECT", Table: table})
	}
	return needs
}

// ToReadColumns returns the needs of a role that reads some columns of a table. If it may read no column, the grant is for the whole table.
// Otherwise it is for each of these columns that exists, and that the role may not read.
func ToReadColumns(table string, columns ...string) []Need {
	needs := []Need{{Privilege: "SELECT", Table: table, Column: AnyColumn}}
	for _, column := range columns {
		needs = append(needs, Need{Privilege: "SELECT", Table: table, Column: column})
	}
	return needs
}

// ToDelete returns the needs of a role that reads tables, and deletes their rows.
func ToDelete(tables ...string) []Need {
	needs := ToRead(tables...)
	for _, table := range tables {
		needs = append(needs, Need{Privilege: "DELETE", Table: table})
	}
	return needs
}

// values returns the need as a row of VALUES.
func (n Need) values() string {
	schema, name, _ := strings.Cut(n.Table, ".")
	schema = pgquote.Literal(schema)
	if n.Table == SpatialReferences {
		schema = "(SELECT nspname FROM pg_extension JOIN pg_namespace n ON n.oid = extnamespace WHERE extname = 'postgis')"
		name = SpatialReferences
	}
	return fmt.Sprintf("(%s, %s, %s, %s)", pgquote.Literal(n.Privilege), schema, pgquote.Literal(name), pgquote.Literal(n.Column))
}

// MissingSQL returns a query for the grants that a role lacks, with the columns grantor and statement, and then the parts of the statement.
// role is an SQL expression for its name.
// Roles and tables that do not exist lack nothing. needs must not be empty.
func MissingSQL(role string, needs []Need) string {
	rows := make([]string, len(needs))
	for i, need := range needs {
		rows[i] = need.values()
	}
	return fmt.Sprintf(missingSQL, strings.Join(rows, ",\n      "), role)
}

// In missingSQL, the database's owner takes the place of pg_database_owner, which cannot log in.
const missingSQL = `SELECT DISTINCT coalesce(nullif(g.owner::regrole::text, 'pg_database_owner'), datdba::regrole::text) AS grantor,
      format('GRANT %%s %%s TO %%I', g.what, g.object, rolname) AS statement, g.what, g.object, quote_ident(rolname) AS grantee
    FROM (VALUES %s) AS need (privilege, schema, name, col)
    JOIN pg_namespace n ON nspname = need.schema JOIN pg_class c ON relnamespace = n.oid AND relname = need.name
    JOIN pg_roles r ON rolname = %s JOIN pg_database d ON datname = current_database(),
    LATERAL (SELECT datdba, 'CONNECT ON DATABASE', format('%%I', datname) WHERE NOT has_database_privilege(r.oid, d.oid, 'CONNECT')
      UNION ALL SELECT nspowner, 'USAGE ON SCHEMA', format('%%I', nspname) WHERE NOT has_schema_privilege(r.oid, n.oid, 'USAGE')
      UNION ALL SELECT relowner, privilege || ' ON', format('%%I.%%I', nspname, relname)
        WHERE NOT CASE col WHEN '' THEN has_table_privilege(r.oid, c.oid, privilege) WHEN '*' THEN has_any_column_privilege(r.oid, c.oid, privilege) END
      UNION ALL SELECT relowner, format('%%s (%%I) ON', privilege, col), format('%%I.%%I', nspname, relname)
        WHERE col NOT IN ('', '*') AND NOT has_table_privilege(r.oid, c.oid, privilege) AND has_column_privilege(r.oid, c.oid,
          (SELECT attnum FROM pg_attribute WHERE attrelid = c.oid AND attname = col), privilege) IS NOT TRUE
          AND (privilege <> 'SELECT' OR has_any_column_privilege(r.oid, c.oid, privilege)
            AND EXISTS (SELECT FROM pg_attribute WHERE attrelid = c.oid AND attname = col))) AS g (owner, what, object)
    ORDER BY grantor, statement DESC`

// Grant is a missing privilege.
type Grant struct {
	// Grantor is the role that can run Statement, quoted for SQL where necessary.
	Grantor   string
	Statement string

	what, object, grantee string // the parts of Statement, such as SELECT ON, public.outbox and tidegate
}

// Join returns grants ordered by their grantors, with one statement for three or more that differ only in their table or schema.
func Join(grants []Grant) (joined []Grant) {
	kind := func(g Grant) Grant { return Grant{Grantor: g.Grantor, what: g.what, grantee: g.grantee} }
	objects := map[Grant][]string{}
	for _, g := range grants {
		objects[kind(g)] = append(objects[kind(g)], g.object)
	}

	said := map[string]bool{}
	for _, g := range grants {
		if all := objects[kind(g)]; len(all) > 2 {
			g.Statement = "GRANT " + g.what + " " + strings.Join(slices.Compact(slices.Sorted(slices.Values(all))), ", ") + " TO " + g.grantee
			objects[kind(g)] = nil
		} else if all == nil {
			continue
		}
		if !said[g.Statement] {
			said[g.Statement] = true
			joined = append(joined, g)
		}
	}
	slices.SortStableFunc(joined, func(a, b Grant) int { return strings.Compare(a.Grantor, b.Grantor) })
	return joined
}

// Missing returns the grants that the role of a connection lacks, ordered by their grantors.
func Missing(ctx context.Context, conn *pgconn.PgConn, needs []Need) ([]Grant, error) {
	result := conn.ExecParams(ctx, MissingSQL("current_user", needs), nil, nil, nil, nil).Read()
	if result.Err != nil {
		return nil, fmt.Errorf("read the privileges of the role: %w", result.Err)
	}

	var grants []Grant
	for _, row := range result.Rows {
		grants = append(grants, Grant{string(row[0]), string(row[1]), string(row[2]), string(row[3]), string(row[4])})
	}
	return grants, nil
}

// MissingToRead is Missing for a role that reads some existing columns of a table, and has further needs. A role that may read no column
// gets the whole table. Any other gets only the columns that it lacks, because the rest may be private.
func MissingToRead(ctx context.Context, conn *pgconn.PgConn, table string, columns []string, further ...Need) ([]Grant, error) {
	needs := append([]Need{{Privilege: "SELECT", Table: table, Column: AnyColumn}}, further...)
	forSome, err := Missing(ctx, conn, needs)
	if err != nil {
		return nil, err
	}
	forAll, err := Missing(ctx, conn, append(ToRead(table), further...))
	if err != nil || slices.Equal(forSome, forAll) {
		return forAll, err
	}

	for _, column := range columns {
		needs = append(needs, Need{Privilege: "SELECT", Table: table, Column: column})
	}
	return Missing(ctx, conn, needs)
}

// Advice returns who has to run which statements, so that the role of a connection may read tables. It returns "" if no grant is missing,
// or if the server does not answer.
func Advice(ctx context.Context, conn *pgconn.PgConn, tables ...string) string {
	grants, err := Missing(ctx, conn, ToRead(tables...))
	if err != nil {
		return ""
	}
	return Describe(grants)
}

// Describe returns grants as advice.
func Describe(grants []Grant) string {
	var words []string
	grants = Join(grants)
	for i, grant := range grants {
		if i == 0 || grant.Grantor != grants[i-1].Grantor {
			words = append(words, "as "+grant.Grantor+", run:")
		}
		words = append(words, grant.Statement+";")
	}
	return strings.Join(words, " ")
}
