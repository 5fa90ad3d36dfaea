package migrations

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/capture"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// Up and captures may be run by different roles, in any order, and each object belongs to the role that came first.

// openSchema lets all roles use a schema that a capture has created, and the database's owner migrate in it.
const openSchema = "GRANT USAGE ON SCHEMA " + schema + " TO PUBLIC;\n" +
	"DO $$ BEGIN EXECUTE (SELECT 'GRANT CREATE ON SCHEMA " + schema + " TO ' || datdba::regrole FROM pg_database WHERE datname = current_database()); END $$;\n"

// refuseClosedSchema returns PostgreSQL's error for a role that may not create objects in the schema, with the grant as its hint. If the work
// also needs the rights of an owner, and the role lacks those, the grant would not help, and there is no error.
// owner is "" if no owner's rights are needed. A schema that does not exist is no error either.
func refuseClosedSchema(ctx context.Context, conn *pgx.Conn, owner string) error {
	const query = `SELECT coalesce((SELECT format('as %s, run: GRANT USAGE, CREATE ON SCHEMA %I TO %I', nspowner::regrole, nspname, current_user)
		FROM pg_namespace WHERE nspname = $1 AND NOT has_schema_privilege(oid, 'CREATE') AND pg_has_role(nullif($2, '')::name, 'USAGE') IS NOT FALSE), '')`
	var grant string
	if err := conn.QueryRow(ctx, query, schema, owner).Scan(&grant); err != nil || grant == "" {
		return err
	}
	return &pgconn.PgError{Severity: "ERROR", Code: "42501", Message: "permission denied for schema " + schema, SchemaName: schema, Hint: grant}
}

// missingGrants selects advice for a role that was refused. The database's owner is to get all that migrations need, and any other role
// only what shows that none is pending. If several roles have to grant, the advice names the first.
const missingGrants = `WITH me AS (SELECT pg_has_role(datdba, 'USAGE') AS owns FROM pg_database WHERE datname = current_database()),
	versions AS (SELECT oid, relowner FROM pg_class WHERE relnamespace = to_regnamespace($1) AND relname = 'schema_version'),
	missing (grantor, what) AS (
		SELECT nspowner, format('%s ON SCHEMA %I', string_agg(p, ', '), nspname) FROM me, pg_namespace, unnest('{USAGE,CREATE}'::text[]) p
		WHERE nspname IN ($1, 'public') AND NOT has_schema_privilege(oid, p) AND (owns OR (p = 'USAGE' AND EXISTS (SELECT FROM versions)))
		GROUP BY nspowner, nspname
		UNION ALL
		SELECT relowner, string_agg(p, ', ') || ' ON ` + versionTable + `' FROM me, versions, unnest('{SELECT,INSERT,DELETE}'::text[]) p
		WHERE NOT has_table_privilege(oid, p) AND (owns OR p = 'SELECT') GROUP BY relowner
		UNION ALL -- the migration of tidegate.emit plans an insert
		SELECT relowner, 'INSERT ON public.outbox' FROM me, pg_class WHERE relnamespace = to_regnamespace('public') AND relname = 'outbox'
		AND owns AND NOT has_table_privilege(oid, 'INSERT'))
	SELECT owns, coalesce((SELECT format('as %s, run: %s', grantor::regrole, string_agg(format('GRANT %s TO %I', what, current_user), '; ' ORDER BY what))
		FROM missing GROUP BY grantor ORDER BY grantor LIMIT 1), '') FROM me`

// NotOwnerError wraps the refusal of a role that does not own the database. The grants in its hint let the role see what is pending, but
// not apply it.
type NotOwnerError struct{ error }

func (e NotOwnerError) Unwrap() error { return e.error }

// withGrants adds the missing grants to a refusal, in the form of refuseClosedSchema, and ends the failed transaction. Other errors stay
// as they are. So do nil, and a refusal that has a hint. The *pgconn.PgError in failure is changed in place.
func withGrants(ctx context.Context, conn *pgx.Conn, failure error) error {
	refusal, ok := errors.AsType[*pgconn.PgError](failure)
	if !ok || refusal.Code != "42501" || refusal.Hint != "" {
		return failure
	}
	if _, err := conn.Exec(ctx, "ROLLBACK"); err != nil {
		return errors.Join(failure, err)
	}
	var ownsDatabase bool
	if err := conn.QueryRow(ctx, missingGrants, schema).Scan(&ownsDatabase, &refusal.Hint); err != nil {
		return errors.Join(failure, err)
	}
	if refusal.Hint == "" && ownsDatabase {
		refusal.Hint = "owning the database is not enough here: run it once as the owner of the object that the error names, or as a superuser"
	}
	if refusal.Hint != "" {
		refusal.SchemaName = schema
	}
	if !ownsDatabase {
		return NotOwnerError{failure}
	}
	return failure
}

// replaceable is the SQL condition that this role can replace the function in a row of pg_proc.
const replaceable = "pg_has_role(proowner, 'USAGE') AND has_schema_privilege(pronamespace, 'CREATE')"

// mayReplacePlace reports whether this role can replace the outdated ones of tidegate.place and tidegate.previous_place. Otherwise the earlier
// definitions go on working, and an application that migrates at its start is not stopped. In that case, it adds a notice to r.Kept.
// An outdated function must exist.
func (r *Result) mayReplacePlace(ctx context.Context, conn *pgx.Conn) (may bool, err error) {
	query := "SELECT " + replaceable + ", proname::text, proowner::regrole::text FROM pg_proc WHERE " + capture.DumpsNested + " OR " + capture.LosesHeights +
		" OR pronamespace = to_regnamespace($1) AND proname = 'place' AND " + outdatedPlace + " ORDER BY 1, oid LIMIT 1"
	var name, owner string
	if err := conn.QueryRow(ctx, query, schema).Scan(&may, &name, &owner); err != nil {
		return false, fmt.Errorf("read the owner of tidegate.place: %w", err)
	}
	if !may {
		r.Kept = append(r.Kept, "function tidegate."+name+" is of an earlier release, and belongs to "+owner+": to update it, let a DBA run tidegate migrate up")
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
