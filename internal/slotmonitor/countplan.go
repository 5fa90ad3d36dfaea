package slotmonitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
)

var (
	errNoOrder     = errors.New("counting the rows of a large table needs an index")
	errNotReadable = errors.New("the table does not exist, or this role may not read all of its rows; tidegate init --sql prints the grants")
)

// countSQL reads the newest rows. Their 32-bit xmin is extended to 64 bits with the current epoch. A row is unpublished if
// neither the slot's catalog_xmin nor the newest confirmed snapshot proves that its transaction is confirmed.
//
// $1 is that catalog_xmin and $2 that snapshot; either may be empty. It reads at least $3 rows, and then ends when half of them are confirmed,
// when it has counted $4, or at twice as many rows. The results are the unconfirmed rows, those of them that this source publishes, and the age of
// their oldest in seconds. An empty table has no result.
const countSQL = `
SELECT unconfirmed, rows, extract(epoch FROM clock_timestamp() - oldest)::float8
  FROM (SELECT count(*) OVER w AS seen, count(*) FILTER (WHERE open) OVER w AS unconfirmed, count(*) FILTER (WHERE open AND ours) OVER w AS rows,
               min(created) FILTER (WHERE open AND ours) OVER w AS oldest, lead(false, 1, true) OVER w AS is_last
  FROM (SELECT created, ours, ($1 = '' OR age(x) BETWEEN 0 AND age(nullif($1, '')::xid))
               AND ($2 = '' OR NOT pg_visible_in_snapshot((base - ((base - x::text::bigint) & 4294967295))::text::xid8, nullif($2, '')::pg_snapshot)) AS open
          FROM (SELECT xmin AS x, %s AS created, %s AS ours, (SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint + 2147483647) AS base
                %s%s) newest OFFSET 0) judged
        WINDOW w AS (ROWS UNBOUNDED PRECEDING)) running
 WHERE is_last OR seen >= $3::bigint AND (2 * unconfirmed <= seen OR rows >= $4::bigint OR seen >= 2 * $4::bigint) LIMIT 1`

// countPlan is how the rows of a table are counted.
type countPlan struct {
	// query is a countSQL, and atLeast its $3.
	query   string
	atLeast int
	// onlyPending means that it misses the rows which another program has marked as published.
	onlyPending bool
}

// planCount returns the plan for a table. It checks the privileges first: a query that is refused at every look would fill the server's log.
// The error is errNotReadable without the privileges, and errNoOrder for a large table without a suitable index.
func planCount(ctx context.Context, tx pgx.Tx, o outboxsql.Spec) (plan countPlan, _ error) {
	columns, err := outboxsql.Columns(ctx, tx, o.Name)
	if err != nil {
		return plan, err
	}
	t := outboxsql.Partial(o, columns)
	if may, err := t.MayRead(ctx, tx); err != nil || !may {
		return plan, cmp.Or(err, errNotReadable)
	}
	index, err := countingIndex(ctx, tx, t)
	if err != nil {
		return plan, err
	}

	at := "NULL::timestamptz"
	if !t.CreatedWithoutZone() { // a wrong zone would raise an alarm
		at = t.CreatedAt()
	}
	order := ""
	plan.atLeast, plan.onlyPending = math.MaxInt32, index.Where != ""
	if column := outboxsql.Column(index.Column); index.Column != "" {
		order = " WHERE " + outboxsql.And(column+" IS NOT NULL", cmp.Or(index.Where, "true")) + " ORDER BY " + column + index.Descending()
		plan.atLeast = firstCount
	}
	plan.query = fmt.Sprintf(countSQL, at, t.Ours(), t.From(), order)
	return plan, nil
}

// countingIndex returns the index that has the newest rows of a table, or none for a small table that is better read whole.
func countingIndex(ctx context.Context, tx pgx.Tx, t *outboxsql.Table) (none outboxsql.Index, _ error) {
	indexes, err := t.IndexesOfNewRows(ctx, tx, t.Growing())
	index, found := indexes.Ordering(t.Growing()...)
	if err != nil || (found && index.Where == "") {
		return index, err
	}

	size, err := t.Activity(ctx, tx)
	switch {
	case err != nil || size.Bytes <= outboxsql.SmallTable:
		return none, err
	case !found:
		return none, offerIndex(t, size.Partitioned)
	}
	return index, nil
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
