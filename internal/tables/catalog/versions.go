package catalog

import (
	"context"
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"

	"github.com/jackc/pgx/v5"
)

// Versions tells cheaply which tables may have changed in the catalog.
type Versions struct {
	// Tables has for each table a text that changes with its own catalog rows and those of its partitions, with any publication, with
	// any enum, and with the composite types within the columns of any of the tables. It can miss a change of the role.
	Tables []string
	// OIDs has for each name the OID of the table that has it now.
	OIDs []uint32
	// Checked is the value for changes.State.Checked.
	Checked uint64
}

// An update gives a catalog row a new xmin. Sums and counts are far cheaper than lists.
var versionsSQL = `
WITH RECURSIVE wanted AS (
	SELECT w.n, c.oid, concat_ws(' ', s.xmin, row_security_active(c.oid), ` + pgcatalog.Sharded("c.oid") + `, a.version) AS own, a.custom
	  FROM unnest($1::name[], $2::name[]) WITH ORDINALITY w(schema, name, n), pg_namespace s,
	       LATERAL (SELECT oid FROM pg_class WHERE relname = w.name AND relnamespace = s.oid OFFSET 0) c,
	       LATERAL (SELECT count(*) || ' ' || sum(xmin::text::int8) AS version, array_agg(atttypid) FILTER (WHERE atttypid >= 16384) AS custom
	                  FROM pg_attribute WHERE attrelid = c.oid AND attnum > 0) a
	 WHERE s.nspname = w.schema
), part(n, root, oid, version) AS (
	SELECT n, oid, oid, own FROM wanted
	UNION ALL
	SELECT n, root, i.inhrelid, i.xmin::text FROM part, LATERAL (SELECT inhrelid, xmin FROM pg_inherits WHERE inhparent = part.oid OFFSET 0) i
), ` + nestedTypes("SELECT unnest(custom) FROM wanted") + `,
shared AS MATERIALIZED (
	SELECT concat_ws(' ', (SELECT count(*) || ' ' || sum(xmin::text::int8) FROM pg_publication), (SELECT count(*) || ' ' || sum(xmin::text::int8) FROM pg_enum),
	       (SELECT count(*) || ' ' || sum(xmin::text::int8) FROM pg_depend WHERE refclassid = 'pg_publication'::regclass),
	       (SELECT sum(n) || ' ' || sum(versions) FROM types, LATERAL (SELECT count(*) AS n, sum(xmin::text::int8) AS versions FROM pg_attribute
	         WHERE attrelid = (SELECT typrelid FROM pg_type t WHERE t.oid = types.oid) AND attnum > 0) a)) AS version
)
SELECT n, root, md5((TABLE shared) || string_agg(concat_ws(' ', oid, version, (SELECT xmin FROM pg_class c WHERE c.oid = part.oid),
           (SELECT count(*) || ' ' || sum(xmin::text::int8) FROM pg_index WHERE indrelid = part.oid)), ' ' ORDER BY oid)),
       pg_snapshot_xmin(pg_current_snapshot())::text::int8
  FROM part GROUP BY n, root`

// ReadVersions reads the versions of tables, in the order of their names, with one query that takes no lock. That of a missing table is "".
func ReadVersions(ctx context.Context, q outboxsql.Querier, tables []string) (v Versions, err error) {
	schemas, names := make([]string, len(tables)), make([]string, len(tables))
	for i, table := range tables {
		schemas[i], names[i], _ = strings.Cut(table, ".")
	}
	var (
		n       int
		oid     uint32
		version string
	)
	v.Tables, v.OIDs = make([]string, len(tables)), make([]uint32, len(tables))
	rows, _ := q.Query(ctx, versionsSQL, schemas, names) // ForEachRow returns the error
	_, err = pgx.ForEachRow(rows, []any{&n, &oid, &version, &v.Checked}, func() error {
		v.Tables[n-1], v.OIDs[n-1] = version, oid
		return nil
	})
	if err != nil {
		return v, fmt.Errorf("read versions of the published tables: %w", err)
	}
	return v, nil
}
