package slot

import (
	"context"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
)

// checkRemote refuses an outbox that keeps rows in foreign partitions or in shards. A publication accepts such a table, and omits those rows.
func checkRemote(ctx context.Context, conn *pgx.Conn, table string) error {
	query := `SELECT coalesce(bool_or(` + pgcatalog.Sharded("c.oid") + `), false),
		       coalesce(min(n.nspname || '.' || c.relname) FILTER (WHERE c.relkind = 'f'), ''),
		       coalesce(bool_and(w.fdwname = 'postgres_fdw'), false)
		  FROM pg_class root JOIN pg_namespace home ON home.oid = root.relnamespace, LATERAL (` + pgcatalog.Parts("root.oid") + `) t
		  JOIN pg_class c ON c.oid = t.id JOIN pg_namespace n ON n.oid = c.relnamespace
		  LEFT JOIN pg_foreign_table f ON f.ftrelid = c.oid
		  LEFT JOIN pg_foreign_server s ON s.oid = f.ftserver
		  LEFT JOIN pg_foreign_data_wrapper w ON w.oid = s.srvfdw
		 WHERE home.nspname = $1 AND root.relname = $2`
	schema, name, _ := strings.Cut(table, ".")
	var sharded, pollable bool
	var foreign string
	if err := conn.QueryRow(ctx, query, schema, name).Scan(&sharded, &foreign, &pollable); err != nil {
		return err
	}
	if sharded {
		return refuseTable(table, pgcatalog.ShardedSeen, pgcatalog.ShardedFix)
	}
	if foreign == "" {
		return nil
	}
	fix := "replace " + foreign + " with a partition on this server, and insert its unpublished rows, however old, into the outbox again"
	if pollable {
		// A switch from a slot would mark the omitted rows as published. Polling marks by ctid, which the partitions of a remote table share.
		fix += " (a source that has never run can use source.kind: poll instead, unless the remote table has partitions itself)"
	}
	return refuseTable(table, "its partition "+foreign+" is a foreign table: rows in it never reach this database's slot", fix)
}
