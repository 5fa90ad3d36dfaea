package slotmonitor

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

var (
	errNoOrder     = errors.New("counting the rows of a large table needs an index")
	errNotReadable = errors.New("the table does not exist, or this role may not read all of its rows; tidegate init --sql prints the grants")
)

// countSQL reads the newest rows. Their 32-bit xmin is extended to 64 bits with the current epoch. A row is unpublished if
// neither the slot's catalog_xmin nor the newest confirmed snapshot proves that its transaction is confirmed.
//
// $1 is that catalog_xmin and $2 that snapshot; either may be empty. $3 is how many rows to read. The results are the rows that were
// read, the unconfirmed ones, those of them that this source publishes, and the age of their oldest in seconds.
const countSQL = `
SELECT count(*), count(*) FILTER (WHERE open), count(*) FILTER (WHERE open AND ours),
       extract(epoch FROM clock_timestamp() - min(created) FILTER (WHERE open AND ours))::float8
  FROM (SELECT created, ours, ($1 = '' OR age(x) BETWEEN 0 AND age(nullif($1, '')::xid))
               AND ($2 = '' OR NOT pg_visible_in_snapshot((base - ((base - x::text::bigint) & 4294967295))::text::xid8, nullif($2, '')::pg_snapshot)) AS open
          FROM (SELECT xmin AS x, %s AS created, %s AS ours%s%s LIMIT %s) newest,
               (SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint + 2147483647 AS base) horizon) rows`

// planCount returns the query for the newest rows of a table. It checks the privileges first: a query that is refused at every
// look would fill the server's log. The query is a countSQL. The error is errNotReadable without the privileges, and errNoOrder for a large
// table without a suitable index.
func planCount(ctx context.Context, conn *pgx.Conn, o outboxsql.Spec) (string, error) {
	query := `
		SELECT coalesce(array_agg(a.attname::text) FILTER (WHERE i.indexrelid IS NOT NULL), '{}'),
		       (SELECT coalesce(sum(pg_relation_size(id)), 0)::bigint FROM (` + pgcatalog.Parts("(SELECT r.oid FROM pg_class r JOIN pg_namespace s ON s.oid = r.relnamespace WHERE s.nspname = $1 AND r.relname = $2)") + `) AS part),
		       coalesce(bool_or(c.relkind = 'p'), false),
		       coalesce(bool_and(has_schema_privilege(n.oid, 'USAGE') AND has_table_privilege(c.oid, 'SELECT') AND NOT row_security_active(c.oid)), false)
		  FROM pg_class c
		  JOIN pg_namespace n ON n.oid = c.relnamespace
		  JOIN pg_attribute a ON a.attrelid = c.oid AND a.attnum > 0 AND NOT a.attisdropped
		  LEFT JOIN pg_index i ON i.indrelid = c.oid AND i.indkey[0] = a.attnum AND i.indisvalid AND i.indpred IS NULL
		       AND pg_index_column_has_property(i.indexrelid, 1, 'asc') = pg_index_column_has_property(i.indexrelid, 1, 'nulls_last')
		       AND pg_index_column_has_property(i.indexrelid, 1, 'orderable')
		 WHERE n.nspname = $1 AND c.relname = $2`
	var (
		ordered               []string
		size                  int64
		partitioned, readable bool
	)
	schema, name, _ := strings.Cut(o.Name, ".")
	if err := conn.QueryRow(ctx, query, schema, name).Scan(&ordered, &size, &partitioned, &readable); err != nil {
		return "", err
	}
	if !readable {
		return "", errNotReadable
	}

	columns, err := outboxsql.Columns(ctx, conn, o.Name)
	if err != nil {
		return "", err
	}
	t := outboxsql.Partial(o, columns)

	order := ""
	for _, column := range t.Growing() {
		if slices.Contains(ordered, column) {
			order = " WHERE " + outboxsql.Column(column) + " IS NOT NULL ORDER BY " + outboxsql.Column(column) + " DESC"
			break
		}
	}
	if order == "" && size > outboxsql.SmallTable {
		return "", offerIndex(t, partitioned)
	}

	at := "NULL::timestamptz"
	if !t.CreatedWithoutZone() { // a wrong zone would raise an alarm
		at = t.CreatedAt()
	}
	limit := "$3::bigint"
	if order == "" { // without an order, all rows are read
		limit = "greatest($3::bigint, 1000000000)"
	}
	return fmt.Sprintf(countSQL, at, t.Ours(), t.From(), order, limit), nil
}

// offerIndex returns errNoOrder with the index that would serve.
func offerIndex(t *outboxsql.Table, partitioned bool) error {
	columns := slices.DeleteFunc(t.Growing(), func(name string) bool { return !t.Has(name) })
	switch {
	case len(columns) == 0:
		return fmt.Errorf("%w on a column that grows with each row, named in outboxes[].order_by", errNoOrder)
	case partitioned:
		return fmt.Errorf("%w on %s. So that writers do not wait, create it CONCURRENTLY on each partition, and then on the table", errNoOrder, columns[0])
	}
	return fmt.Errorf("%w; run CREATE INDEX CONCURRENTLY ON %s (%s)", errNoOrder, t.Quoted(), pgquote.Ident(columns[0]))
}
