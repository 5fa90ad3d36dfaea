package remove

import (
	"context"
	"fmt"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/source"
)

// dropRole returns the statements that drop role $1, or none if it may serve anything but the source with the tables $2: it has special
// rights, members or other sessions, owns something, may insert as an application does, or has privileges elsewhere.
// Before PostgreSQL 15, pg_shdepend has a row without an object for each built-in role, such as postgres.
const dropRole = `
WITH granted AS (
    SELECT DISTINCT o.identity, CASE classid WHEN 'pg_class'::regclass THEN 'TABLE' ELSE upper(o.type) END AS kind,
           deptype = 'a' AND coalesce(CASE classid
               WHEN 'pg_database'::regclass THEN objid = db.oid
               WHEN 'pg_class'::regclass THEN objid IN (SELECT c.oid FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
                    WHERE dbid = db.oid AND nspname || '.' || relname = ANY($2) AND NOT has_any_column_privilege(refobjid, c.oid, 'INSERT'))
               WHEN 'pg_proc'::regclass THEN o.schema = 'pg_catalog'
               ELSE o.type = 'schema' END, false) AS expected
      FROM pg_shdepend JOIN pg_database db ON datname = current_database()
      LEFT JOIN LATERAL pg_identify_object(classid, CASE WHEN dbid IN (0, db.oid) AND classid <> 0 THEN objid END, 0) AS o ON true
     WHERE refclassid = 'pg_authid'::regclass AND refobjid = (SELECT oid FROM pg_roles WHERE rolname = $1))
SELECT coalesce((
    SELECT ARRAY(SELECT format('REVOKE ALL ON %s %s FROM %I', kind, string_agg(identity, ', ' ORDER BY identity), rolname) FROM granted GROUP BY kind ORDER BY kind DESC)
           || format('DROP ROLE %I', rolname)
      FROM pg_roles r
     WHERE rolname = $1 AND NOT (rolsuper OR rolcreaterole OR rolcreatedb) AND (SELECT bool_and(expected) FROM granted)
       AND NOT EXISTS (SELECT FROM pg_auth_members WHERE roleid = r.oid AND NOT admin_option
                           OR member = r.oid AND roleid::regrole::text NOT IN ('pg_monitor', 'pg_signal_backend', 'rds_replication', 'rds_iam'))
       AND NOT EXISTS (SELECT FROM pg_stat_activity WHERE usesysid = r.oid AND pid <> pg_backend_pid())), '{}')`

// planRoles lists what stays in PostgreSQL, and how the roles of tidegate init --sql are dropped. It adds no step. No role is listed if another
// source or slot may use the database, and that of tidegate maintain only together with the bridge's.
func (r *Removal) planRoles(ctx context.Context) error {
	r.keep("all tables with their rows, indexes, triggers and replica identities, all functions, and the KV buckets. The application can go on writing events")
	if r.source.Config.Polls() {
		r.keep("tidegate monitor, if one runs. Stop it, or it alerts because the bridge is gone")
	} else {
		r.keep("tidegate monitor, if one runs. Stop it, or it reports the removed slot as lost")
	}
	var role string
	if err := r.sql.QueryRow(ctx, "SELECT current_user").Scan(&role); err != nil {
		return fmt.Errorf("read the role: %w", err)
	}
	tables := r.source.TableNames()
	for outbox, layer := range source.Layers(r.source.Config) {
		tables = append(tables, outbox, layer)
	}
	shared := r.ownerDoubt != "" || r.otherSlot != "" || slices.ContainsFunc(r.others, func(o other) bool { return o.mayRead(r.here.OID) })
	for _, name := range []string{role, role + "_maintain"} {
		var statements []string
		if err := r.sql.QueryRow(ctx, dropRole, name, tables).Scan(&statements); err != nil {
			return fmt.Errorf("read the privileges of role %s: %w", name, err)
		}
		if shared || len(statements) == 0 {
			break
		}
		r.Uninstall = append(r.Uninstall, statements...)
	}
	if len(r.Uninstall) == 0 {
		r.keep("role %s, which may have other uses", role)
	}
	return nil
}
