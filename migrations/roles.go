package migrations

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Up and captures may be run by different roles, in any order, and each object belongs to the role that came first.

// openSchema lets all roles use a schema that a capture has created, and the database's owner migrate in it.
const openSchema = "GRANT USAGE ON SCHEMA " + schema + " TO PUBLIC;\n" +
	"DO $$ BEGIN EXECUTE (SELECT 'GRANT CREATE ON SCHEMA " + schema + " TO ' || datdba::regrole FROM pg_database WHERE datname = current_database()); END $$;\n"

// refuseClosedSchema returns PostgreSQL's error for a role that may not create objects in the schema, with the grant as its hint. If the work
// also needs the rights of an owner, and the role lacks those, the grant would not help, and there is no error.
func refuseClosedSchema(ctx context.Context, conn *pgx.Conn, owner string) error {
	const query = `SELECT coalesce((SELECT format('as %s, run: GRANT USAGE, CREATE ON SCHEMA %I TO %I', nspowner::regrole, nspname, current_user)
		FROM pg_namespace WHERE nspname = $1 AND NOT has_schema_privilege(oid, 'CREATE') AND pg_has_role(nullif($2, '')::name, 'USAGE') IS NOT FALSE), '')`
	var grant string
	if err := conn.QueryRow(ctx, query, schema, owner).Scan(&grant); err != nil || grant == "" {
		return err
	}
	return &pgconn.PgError{Severity: "ERROR", Code: "42501", Message: "permission denied for schema " + schema, SchemaName: schema, Hint: grant}
}

// mayReplacePlace reports whether this role can replace tidegate.place. Otherwise the earlier definition goes on working, and an
// application that migrates at its start is not stopped.
func (r *Result) mayReplacePlace(ctx context.Context, conn *pgx.Conn) (may bool, err error) {
	const query = `SELECT pg_has_role(proowner, 'USAGE') AND has_schema_privilege(pronamespace, 'CREATE'),
		proowner::regrole::text FROM pg_proc WHERE pronamespace = to_regnamespace($1) AND proname = 'place' ORDER BY oid LIMIT 1`
	var owner string
	if err := conn.QueryRow(ctx, query, schema).Scan(&may, &owner); err != nil {
		return false, fmt.Errorf("read the owner of tidegate.place: %w", err)
	}
	if !may {
		r.Kept = append(r.Kept, "function tidegate.place is of an earlier release, and belongs to "+owner+": to update it, let a DBA run tidegate migrate up")
	}
	return may, nil
}

// grantPlace returns the statement that lets the triggers of a table call tidegate.previous_place.
func (t *table) grantPlace() string {
	return "GRANT EXECUTE ON FUNCTION tidegate.previous_place TO " + pgquote.Ident(t.owner)
}

// ensurePlace returns a statement that runs grantPlace where it is needed and allowed. Where it is not allowed, the statement fails:
// the triggers could write no event.
func (t *table) ensurePlace() string {
	const function = "to_regproc('tidegate.previous_place')"
	body := " BEGIN IF NOT has_function_privilege(" + pgquote.Literal(t.owner) + ", " + function + ", 'EXECUTE') THEN\n" +
		"    IF NOT has_function_privilege(" + function + ", 'EXECUTE WITH GRANT OPTION') THEN\n" +
		"        RAISE insufficient_privilege USING MESSAGE = 'the owner of the table may not call tidegate.previous_place', SCHEMA = 'tidegate',\n" +
		"            HINT = " + pgquote.Literal("as the owner of the function, run: "+t.grantPlace()) + ";\n" +
		"    END IF;\n    " + t.grantPlace() + ";\nEND IF; END "
	return "DO " + pgquote.Dollar("", body) + ";\n"
}
