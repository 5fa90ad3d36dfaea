package remove

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// dependencies begins a query about role $1. It lists what the role owns or has privileges on. An entry is expected if the manual or
// tidegate init --sql gives it to the role of a source with the tables $2 and the publications $3. A role that may insert is an application's,
// except that of tidegate maintain ($4), which joins the owner of a partitioned outbox.
// Before PostgreSQL 15, pg_shdepend has a row without an object for each built-in role, such as postgres.
const dependencies = `
WITH me AS (
    SELECT *, EXISTS (SELECT FROM pg_auth_members WHERE member = pg_roles.oid AND roleid = to_regrole('neon_superuser')) AS of_neon_console
      FROM pg_roles WHERE rolname = $1),
tables AS NOT MATERIALIZED (
    SELECT c.oid, c.relowner, nspname || '.' || relname = ANY($2) AS configured,
           nspname = 'tidegate_inbox' OR relname = 'spatial_ref_sys' OR (nspname, relname) = ('tidegate', 'parked') AS auxiliary
      FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace WHERE relkind IN ('r', 'p', 'v', 'm', 'f')),
dependencies AS (
    SELECT DISTINCT classid, objid, deptype, dbid, o.type, o.identity,
           dbid IN (0, db.oid) AND coalesce(CASE
               WHEN deptype = 'o' THEN classid = 'pg_publication'::regclass AND o.name = ANY($3)
               WHEN deptype <> 'a' THEN false
               WHEN classid = 'pg_database'::regclass THEN objid = db.oid
               WHEN classid = 'pg_proc'::regclass THEN o.schema = 'pg_catalog'
               WHEN classid = 'pg_class'::regclass THEN (
                   SELECT (t.configured OR t.auxiliary OR pg_partition_root(t.oid) IN (SELECT oid FROM tables WHERE configured))
                          AND (NOT has_any_column_privilege(refobjid, t.oid, 'INSERT') OR $4 AND pg_has_role(refobjid, t.relowner, 'USAGE'))
                     FROM tables t WHERE t.oid = objid)
               ELSE o.type = 'schema' END, false) AS expected
      FROM pg_shdepend JOIN pg_database db ON datname = current_database()
      LEFT JOIN LATERAL pg_identify_object(classid, CASE WHEN dbid IN (0, db.oid) AND classid <> 0 THEN objid END, 0) AS o ON true
     WHERE refclassid = 'pg_authid'::regclass AND refobjid = (SELECT oid FROM me))`

// otherUses returns the signs that the role serves more than the source, as clauses. It returns only those of the strongest kind.
// A session of tidegate in this database is no such sign, because a pooler keeps it open after the bridge has stopped. Nor are the rights
// that Neon's console gives to every role, because the bridge's role has to be created there.
const otherUses = dependencies + `
SELECT use FROM (
    SELECT 1, CASE WHEN rolsuper THEN 'is a superuser' WHEN rolcreaterole THEN 'may create roles' ELSE 'may create databases' END
      FROM me WHERE rolsuper OR (rolcreaterole OR rolcreatedb) AND NOT of_neon_console
    UNION
    SELECT 2, CASE WHEN identity IS NULL THEN 'has privileges or objects in database ' || (SELECT quote_ident(datname) FROM pg_database WHERE oid = dbid)
                   ELSE format('%s %s %s', CASE deptype WHEN 'o' THEN 'owns' WHEN 'a' THEN 'has privileges of its own on' ELSE 'is named in' END, type, identity) END
      FROM dependencies WHERE NOT expected AND classid <> 0
    UNION
    SELECT 2, 'has the member ' || member::regrole FROM pg_auth_members WHERE roleid = (SELECT oid FROM me) GROUP BY member HAVING NOT bool_or(admin_option)
    UNION
    SELECT 2, 'is a member of role ' || roleid::regrole FROM pg_auth_members
     WHERE member = (SELECT oid FROM me) AND roleid::regrole::text NOT IN ('pg_monitor', 'pg_signal_backend', 'rds_replication', 'rds_iam', 'neon_superuser')
       AND NOT ($4 AND roleid IN (SELECT relowner FROM tables WHERE configured))
    UNION
    SELECT 3, format('has a session (pid %s, application %L)', pid, application_name) FROM pg_stat_activity
     WHERE usesysid = (SELECT oid FROM me) AND pid <> pg_backend_pid() AND NOT coalesce(datname = current_database() AND starts_with(application_name, $5), false)
    UNION
    SELECT 4, 'has none of the grants of tidegate init --sql' FROM me WHERE NOT EXISTS (SELECT FROM dependencies)
) AS uses (strength, use) ORDER BY strength FETCH FIRST ROW WITH TIES`

// dropRole returns who has to run which statement to drop the role, and no row if that does not exist. Only the role that has granted a
// privilege can revoke it. From PostgreSQL 16 on, CREATEROLE is not enough to drop a role: it also takes the ADMIN OPTION on that role.
const dropRole = dependencies + `,
grants AS (
    SELECT DISTINCT CASE classid WHEN 'pg_class'::regclass THEN 'TABLE' ELSE upper(type) END AS kind, identity,
           CASE WHEN grantor = to_regrole('pg_database_owner') THEN (SELECT datdba FROM pg_database WHERE datname = current_database()) ELSE grantor END AS grantor
      FROM dependencies, LATERAL (
               SELECT datacl FROM pg_database WHERE (tableoid, oid) = (classid, objid)
               UNION ALL SELECT nspacl FROM pg_namespace WHERE (tableoid, oid) = (classid, objid)
               UNION ALL SELECT proacl FROM pg_proc WHERE (tableoid, oid) = (classid, objid)
               UNION ALL SELECT relacl FROM pg_class WHERE (tableoid, oid) = (classid, objid)
               UNION ALL SELECT attacl FROM pg_attribute WHERE ('pg_class'::regclass::oid, attrelid) = (classid, objid)
           ) AS lists (acl), aclexplode(acl)
     WHERE grantee = (SELECT oid FROM me))
SELECT who, sql FROM (
    SELECT false, 'role ' || pg_get_userbyid(grantor), format('REVOKE ALL ON %s %s FROM %I', kind, string_agg(identity, ', ' ORDER BY identity), $1)
      FROM grants GROUP BY grantor, kind
    UNION ALL
    SELECT true, CASE WHEN of_neon_console THEN 'an administrator; or delete the role in Neon''s console'
                      WHEN current_setting('server_version_num')::int < 160000 THEN 'a role with CREATEROLE' ELSE coalesce((
               SELECT 'role ' || min(a.rolname::text) FROM pg_roles a
                WHERE a.rolcanlogin AND a.rolcreaterole AND NOT a.rolsuper AND pg_has_role(a.oid, me.oid, 'MEMBER WITH ADMIN OPTION')), 'a superuser') END,
           format('DROP ROLE %I', rolname)
      FROM me
) AS statements (is_last, who, sql) ORDER BY is_last, who, sql DESC`

// planRoles plans how the roles of tidegate init --sql are dropped, or says why they stay. It adds no step.
func (r *Removal) planRoles(ctx context.Context) error {
	var bridge string
	if err := r.sql.QueryRow(ctx, "SELECT current_user").Scan(&bridge); err != nil {
		return fmt.Errorf("read the role: %w", err)
	}
	tables := r.source.TableNames()
	for outbox, layer := range source.Layers(r.source.Config) {
		tables = append(tables, outbox, layer)
	}

	var revokes, drops []Statement
	for _, role := range []string{bridge, bridge + "_maintain"} {
		maintains := role != bridge
		statements, err := r.planRole(ctx, role, tables, maintains)
		if err != nil {
			return fmt.Errorf("read the privileges of role %s: %w", role, err)
		}
		if last := len(statements) - 1; last >= 0 {
			revokes = append(revokes, statements[:last]...)
			drops = append(drops, statements[last])
		}
	}

	slices.SortStableFunc(revokes, func(a, b Statement) int { return strings.Compare(a.Who, b.Who) }) // so the user logs in once as each role
	r.addToUninstall(slices.Concat(revokes, drops)...)
	return nil
}

// planRole returns the statements that revoke a role's privileges, and last the one that drops it. It returns none if the role stays or does not exist.
func (r *Removal) planRole(ctx context.Context, role string, tables []string, maintains bool) ([]Statement, error) {
	rows, _ := r.sql.Query(ctx, dropRole, role, tables, r.publicationNames(), maintains) // CollectRows returns the error
	statements, err := pgx.CollectRows(rows, pgx.RowToStructByPos[Statement])
	if err != nil || len(statements) == 0 {
		return nil, err
	}
	rows, _ = r.sql.Query(ctx, otherUses, role, tables, r.publicationNames(), maintains, r.sessionName(""))
	uses, err := pgx.CollectRows(rows, pgx.RowTo[string])
	if err != nil {
		return nil, err
	}

	why := r.sharer()
	if len(uses) > 0 {
		why = "it " + listUses(uses)
	}
	if why != "" {
		r.keepAt("role "+role+", which may have other uses: "+why, Applied, NothingLeft) // when the SQL for the other roles is printed
		return nil, nil
	}
	return statements, nil
}

// listUses joins the first few uses, and counts the others.
func listUses(uses []string) string {
	const shown = 3
	slices.Sort(uses)
	if len(uses) <= shown {
		return strings.Join(uses, "; it ")
	}
	return strings.Join(uses[:shown], "; it ") + "; and " + units.Count(len(uses)-shown, "more use", "more uses")
}
