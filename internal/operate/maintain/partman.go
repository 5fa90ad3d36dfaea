package maintain

import (
	"context"
	"errors"

	"github.com/jackc/pgx/v5"
)

// managedByPartman reports whether pg_partman creates the partitions of an outbox. pg_partman fails on partitions that others have named.
// If the role may not read its configuration, its template table or its names of partitions count as evidence.
func (m *Maintainer) managedByPartman(ctx context.Context, t *outbox) (managed bool, err error) {
	const query = `SELECT format('%I.%I', n.nspname, c.relname), has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT'),
		       EXISTS (SELECT FROM pg_class WHERE relnamespace = n.oid AND relname = ('template_' || replace($1, '.', '_'))::name)
		       OR EXISTS (SELECT FROM pg_inherits JOIN pg_class p ON p.oid = inhrelid WHERE inhparent = $2::text::regclass AND p.relname ~ '_p\d{4}[_wq]\d')
		  FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace JOIN pg_attribute a ON a.attrelid = c.oid AND a.attname = 'parent_table'
		 WHERE c.relname = 'part_config' AND c.relkind = 'r' AND c.relpersistence = 'p' ORDER BY c.oid LIMIT 1`
	var config string
	var readable bool
	err = m.read.QueryRow(ctx, query, t.Table, t.name).Scan(&config, &readable, &managed)
	if errors.Is(err, pgx.ErrNoRows) {
		return false, nil
	}
	if err == nil && readable {
		err = m.read.QueryRow(ctx, "SELECT EXISTS (SELECT FROM "+config+" WHERE parent_table = $1)", t.Table).Scan(&managed)
	}
	return managed, err
}
