package migrations

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

// checkMayWrite refuses an outbox that the table's owner, as whom the triggers run, cannot write. The triggers turn row security off, so no
// policy helps: it would also judge a change that has waited by the settings of another session.
func (s *captureScript) checkMayWrite(ctx context.Context, db *pgx.Conn) error {
	query := `SELECT has_schema_privilege(r.oid, relnamespace, 'USAGE'),
		(SELECT bool_and(has_column_privilege(r.oid, c.oid, (parse_ident(name))[1], 'INSERT')) FROM unnest($3::text[]) AS name),
		` + pgcatalog.HidesRows("c", "r.oid") + `, pg_has_role(r.oid, relowner, 'USAGE')
		FROM pg_class c, pg_roles r WHERE c.oid = $1 AND rolname = $2`
	var columns []string
	for _, v := range append(s.values(), s.tenant.values("")...) {
		columns = append(columns, v.column)
	}
	var mayUse, mayInsert, hasPolicies, ownsOutbox bool
	if err := db.QueryRow(ctx, query, s.outbox.oid, s.table.owner, columns).Scan(&mayUse, &mayInsert, &hasPolicies, &ownsOutbox); err != nil {
		return fmt.Errorf("read the privileges on %s: %w", s.outbox.name, err)
	}

	owner := pgquote.Ident(s.table.owner)
	switch {
	case !mayUse:
		return s.refuseOwner("GRANT USAGE ON SCHEMA "+pgquote.Ident(s.outbox.schema)+" TO "+owner, "permission denied for schema "+s.outbox.schema)
	case !mayInsert:
		return s.refuseOwner("GRANT INSERT ON "+s.outbox.ident()+" TO "+owner, "permission denied for table "+s.outbox.relation)
	case hasPolicies && ownsOutbox:
		return s.refuseOwner("ALTER TABLE "+s.outbox.ident()+" NO FORCE ROW LEVEL SECURITY", "the row security of "+s.outbox.name+" is forced on that role")
	case hasPolicies:
		return s.refuseOwner("ALTER ROLE "+owner+" BYPASSRLS", "the row security of "+s.outbox.name+" applies to that role")
	}
	return nil
}

func (s *captureScript) refuseOwner(hint, why string) error {
	return refuse(hint, "the triggers run as %s, the owner of %s: %s", s.table.owner, s.table.name, why)
}
