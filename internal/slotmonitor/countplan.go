package slotmonitor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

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
// Its arguments are: 1 that catalog_xmin and 2 that snapshot, as literals that may be empty, 3 and 4 numbers of rows, 5 a row's time, 6 the
// condition for ours, and 7 the table with its order. It reads at least as many rows as 3 says, and then ends when half of them are confirmed,
// when it has counted as many as 4 says, or at twice as many rows. The results are the unconfirmed rows, those of them that this source
// publishes, and the age of their oldest in seconds, or NaN. An empty table has no result.
//
// age counts from its first call in a transaction, so a row that is written while other tables are counted has a negative one.
const countSQL = `
SELECT unconfirmed, rows, coalesce(extract(epoch FROM clock_timestamp() - oldest)::float8, 'NaN')
  FROM (SELECT count(*) OVER w AS seen, count(*) FILTER (WHERE open) OVER w AS unconfirmed, count(*) FILTER (WHERE open AND ours) OVER w AS rows,
               min(created) FILTER (WHERE open AND ours) OVER w AS oldest, lead(false, 1, true) OVER w AS is_last
  FROM (SELECT created, ours, (%[1]s = '' OR age(x) BETWEEN (SELECT age(pg_snapshot_xmax(pg_current_snapshot())::xid)) AND age(nullif(%[1]s, '')::xid))
               AND (%[2]s = '' OR NOT pg_visible_in_snapshot((base - ((base - x::text::bigint) & 4294967295))::text::xid8, nullif(%[2]s, '')::pg_snapshot)) AS open
          FROM (SELECT xmin AS x, %[5]s AS created, %[6]s AS ours, (SELECT pg_snapshot_xmax(pg_current_snapshot())::text::bigint + 2147483647) AS base
                %[7]s) newest OFFSET 0) judged
        WINDOW w AS (ROWS UNBOUNDED PRECEDING)) running
 WHERE is_last OR seen >= %[3]d AND (2 * unconfirmed <= seen OR rows >= %[4]d OR seen >= 2 * %[4]d) LIMIT 1`

// countPlan is how the rows of a table are counted.
type countPlan struct {
	table *outboxsql.Table
	// index has the newest rows. It is zero for a small table, which is read whole.
	index outboxsql.Index
	// obstacle is why they cannot be counted, or nil: errNotReadable, errNoOrder for a large table without a suitable index, or the server's error.
	obstacle error
}

// onlyPending reports whether the count misses the rows which another program has marked as published.
func (p *countPlan) onlyPending() bool { return p.index.Where != "" }

// query returns a countSQL.
func (p *countPlan) query(catalogXmin, snapshot string) string {
	t := p.table
	at := "NULL::timestamptz"
	if !t.Times().CreatedWithoutZone() { // a wrong zone would raise an alarm
		at = t.Times().CreatedAt()
	}
	from, atLeast := t.From(), math.MaxInt32
	if column := outboxsql.Column(p.index.Column); p.index.Column != "" {
		from += " WHERE " + outboxsql.And(column+" IS NOT NULL", cmp.Or(p.index.Where, "true")) + " ORDER BY " + column + p.index.Descending()
		atLeast = firstCount
	}
	return fmt.Sprintf(countSQL, outboxsql.Literal(catalogXmin), outboxsql.Literal(snapshot), atLeast, countTo, at, t.Ours(), from)
}

// planCounts returns the plan for each outbox. Each look plans anew: tables grow, and indexes are dropped.
func planCounts(ctx context.Context, tables *asker, outboxes []outboxsql.Spec) ([]*countPlan, error) {
	plans, err := planByCatalog(ctx, tables.conn, outboxes)
	if err != nil {
		return nil, err
	}

	unindexed := slices.DeleteFunc(slices.Clone(plans), func(p *countPlan) bool { return p.obstacle != nil || p.index.Column != "" })
	var queries []string
	for _, p := range unindexed {
		queries = append(queries, fmt.Sprint("SELECT (", outboxsql.BytesQuery(p.table.Name), ") <= ", outboxsql.SmallTable))
	}
	areSmall, err := tables.askEach(ctx, queries)
	if err != nil {
		return nil, err
	}

	for i, p := range unindexed {
		if p.obstacle = areSmall[i].refusal; p.obstacle != nil || string(areSmall[i].row[0]) == "t" {
			continue
		}
		err := p.choosePartialIndex(ctx, tables)
		if err != nil && !errors.Is(err, errNoOrder) && !errors.As(err, new(*pgconn.PgError)) {
			return nil, err
		}
		tables.note(err)
		p.obstacle = err
	}
	return plans, nil
}

// planByCatalog begins the plans with what the catalog shows without a lock. It checks the privileges: a query that is refused at every look would
// fill the server's log.
func planByCatalog(ctx context.Context, conn *pgx.Conn, outboxes []outboxsql.Spec) (plans []*countPlan, _ error) {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	names := make([]string, len(outboxes))
	for i, o := range outboxes {
		names[i] = o.Name
	}
	columns, err := outboxsql.ColumnsOfAll(ctx, conn, names)
	if err != nil {
		return nil, fmt.Errorf("read the columns of the outboxes: %w", err)
	}
	surveyed, err := outboxsql.Survey(ctx, conn, names)
	if err != nil {
		return nil, err
	}
	indexes, err := outboxsql.FullIndexesOfAll(ctx, conn, names)
	if err != nil {
		return nil, err
	}

	for _, o := range outboxes {
		p := &countPlan{table: outboxsql.Partial(o, columns[o.Name]), obstacle: errNotReadable}
		if surveyed[o.Name].MayRead {
			p.obstacle = nil
			p.index, _ = indexes[o.Name].Ordering(p.table.Growing()...)
		}
		plans = append(plans, p)
	}
	return plans, nil
}

// choosePartialIndex sets the index of a large table that has no suitable one of all its rows.
func (p *countPlan) choosePartialIndex(ctx context.Context, tables *asker) error {
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	t := p.table
	return outboxsql.Reading(ctx, tables.conn, func(tx pgx.Tx) error {
		indexes, err := outboxsql.IndexesOfNewRows(ctx, tx, t, t.Growing())
		index, found := indexes.Ordering(t.Growing()...)
		if p.index = index; err != nil || found {
			return err
		}
		size, err := outboxsql.ReadActivity(ctx, tx, t.Name)
		return cmp.Or(err, offerIndex(t, size.Partitioned))
	}, tables.settings()...)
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
