package remove

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgrole"
	"github.com/tidegate-cdc/tidegate/internal/pg/privilege"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// checkTables refuses a reset if a table is missing, or if the administrator does not own one that is published.
func (r *Removal) checkTables(ctx context.Context) error {
	const query = `SELECT pg_get_userbyid(relowner), pg_has_role(relowner, 'USAGE')
		FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace WHERE nspname || '.' || relname = $1`
	for _, table := range r.readTables() {
		var owner string
		var owned bool
		err := r.admin.QueryRow(ctx, query, table).Scan(&owner, &owned)
		switch {
		case errors.Is(err, pgx.ErrNoRows):
			return refusal("first create the tables, with your ORM or with tidegate migrate up --url", "table %s does not exist", table)
		case err != nil:
			return fmt.Errorf("look for table %s: %w", table, err)
		case !owned && slices.Contains(r.tables(), table):
			return refusal(r.adviseActingAs(ctx, owner), "the role of --admin-url does not own table %s, which belongs to role %s", table, owner)
		}
	}
	return nil
}

// adminRole returns the role of --admin-url.
func (r *Removal) adminRole() string {
	return pgrole.OfSession(r.admin.PgConn(), &r.admin.Config().Config)
}

// membership returns the statement that makes the current role a member of role $1, and a role that may run it, or "". It also returns
// whether $1 can log in, and owns all the tables $2 or may grant itself their owners.
const membership = `SELECT format('GRANT %I TO %I', o.rolname, current_user),
		coalesce((SELECT g.rolname FROM pg_roles g
			WHERE g.rolcanlogin AND NOT g.rolsuper AND NOT o.rolsuper AND NOT pg_has_role(o.oid, current_user, 'MEMBER')
				AND (pg_has_role(g.oid, o.oid, 'MEMBER WITH ADMIN OPTION') OR g.rolcreaterole AND current_setting('server_version_num')::int < 160000)
			ORDER BY g.rolname <> current_user, g.rolname LIMIT 1), ''),
		o.rolcanlogin AND NOT EXISTS (SELECT FROM pg_class JOIN pg_namespace n ON n.oid = relnamespace
			WHERE nspname || '.' || relname = ANY($2) AND NOT pg_has_role(o.oid, relowner, 'USAGE, MEMBER WITH ADMIN OPTION')
				AND NOT (o.rolcreaterole AND current_setting('server_version_num')::int < 160000))
	FROM pg_roles o WHERE rolname = $1`

// adviseActingAs returns how the reset gets the privileges of a role.
func (r *Removal) adviseActingAs(ctx context.Context, role string) string {
	var grant, grantor string
	var suffices bool
	_ = r.admin.QueryRow(ctx, membership, role, r.tables()).Scan(&grant, &grantor, &suffices) // the last advice is always true
	switch {
	case grantor == r.adminRole() && suffices:
		return adviseSQL(grantor, grant) + "\nThat membership holds in every database. To do without it, try role " + role + " in --admin-url."
	case grantor == r.adminRole():
		return adviseSQL(grantor, grant)
	case suffices:
		return "name role " + role + " in --admin-url"
	case grantor != "":
		return adviseSQL(grantor, grant)
	}
	return "in --admin-url, name a superuser, or a member of role " + role + " that owns the tables"
}

func adviseSQL(role, sql string) string {
	return "run this as role " + role + ", and then repeat this command: " + sql + ";"
}

// checkMayEmpty refuses the reset unless the administrator may delete the rows of an inbox's tables.
func (r *Removal) checkMayEmpty(ctx context.Context, tables []string) error {
	missing, err := privilege.Missing(ctx, r.admin.PgConn(), privilege.ToDelete(tables...))
	if err != nil || len(missing) == 0 {
		return err
	}

	const onAll = "GRANT USAGE ON SCHEMA tidegate_inbox TO %[1]s; GRANT SELECT, DELETE ON ALL TABLES IN SCHEMA tidegate_inbox TO %[1]s"
	advice := adviseSQL(missing[0].Grantor, fmt.Sprintf(onAll, pgquote.Ident(r.adminRole())))
	if missing[0].Grantor != missing[len(missing)-1].Grantor {
		advice = privilege.Describe(missing)
	}
	return refusal(advice, "the role of --admin-url may not delete rows in schema tidegate_inbox")
}

// explainScript returns the refusal for a script that has failed before anything was removed.
func (r *Removal) explainScript(ctx context.Context, failure error) error {
	pg, answered := errors.AsType[*pgconn.PgError](failure)
	if !answered {
		return fmt.Errorf("try the SQL of tidegate init --sql: %w", failure)
	}
	return &exitcode.Error{
		Code: exitcode.Postgres, Err: fmt.Errorf("remove: nothing was removed, because the SQL of tidegate init --sql fails: %w", pg),
		Hint: r.adviseOnScript(ctx, pg),
	}
}

func (r *Removal) adviseOnScript(ctx context.Context, failure *pgconn.PgError) string {
	denied := failure.Code == pgerr.InsufficientPrivilege
	owner, publication := r.neededOwner(ctx)
	switch {
	case denied && publication != "":
		return fmt.Sprintf("%s\nWithout role %s, set %s to a new name instead, and repeat this command.",
			r.adviseActingAs(ctx, owner), owner, r.publicationKey(publication))
	case denied && owner != "":
		return r.adviseActingAs(ctx, owner)
	case failure.Hint != "":
		return "this command runs the script, as the role of --admin-url. " + failure.Hint
	case denied:
		return "in --admin-url, name a role that also owns what the error names"
	case failure.Code == pgerr.LockNotAvailable:
		return "stop your application, end open transactions on its tables, and repeat this command"
	}
	return "make the tables fit the configuration, and repeat this command. tidegate doctor shows what differs"
}

// neededOwner returns a role whose privileges the script needs and the administrator lacks, or "" if none is known. That role owns the
// returned publication, which lacks one of its tables, or else a table that the administrator cannot reach.
func (r *Removal) neededOwner(ctx context.Context) (owner, publication string) {
	const query = `SELECT pg_get_userbyid(owner), publication FROM (
			SELECT pubowner, publication FROM pg_publication p JOIN unnest($1::text[], $2::text[]) AS wanted (publication, name) ON pubname = publication
			WHERE NOT EXISTS (SELECT FROM pg_publication_tables t WHERE t.pubname = p.pubname AND schemaname || '.' || tablename = name)
			UNION
			SELECT relowner, '' FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
			WHERE nspname || '.' || relname = ANY($3) AND NOT (has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT'))
		) AS needed (owner, publication) WHERE NOT pg_has_role(owner, 'USAGE') ORDER BY 2, 1 LIMIT 1`
	publications, tables := r.publishedTables()
	_ = r.admin.QueryRow(ctx, query, publications, tables, r.readTables()).Scan(&owner, &publication) // only advice depends on it
	return owner, publication
}

// publicationKey returns the configuration key that names a publication.
func (r *Removal) publicationKey(name string) string {
	switch name {
	case r.source.Config.Slot.FeaturesPublication:
		return "slot.features_publication"
	case r.source.Config.Slot.TablesPublication:
		return "slot.tables_publication"
	}
	return "slot.publication"
}
