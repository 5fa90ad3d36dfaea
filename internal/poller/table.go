package poller

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/backfill"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

const (
	// partitions is the number of partitions of an outbox. The index of unpublished rows contains the same number.
	partitions = 64
	// batchPartitions is the most partitions that one batch locks. The pollers of four instances find work at the same time.
	batchPartitions = partitions / (4 * pollers)
)

// table is an outbox with the statements of a batch.
type table struct {
	*source.Outbox
	binding *event.Binding
	heads   string // returns the place of each partition's first unpublished row, and which transactions have ended
	claim   string // locks partitions that have unpublished rows
	read    string // reads their rows
	finish  string // marks published rows, or deletes them
	count   string // counts unpublished rows, and returns the age of the oldest in seconds
	has     string // reports whether the row at a place of one of the partitions is unpublished
	floors  floors
	limit   int // rows of the next batch: fewer than poll.batch while rows are large
}

// openTable prepares the statements for an outbox. It returns an *exitcode.Error if the table cannot be polled.
func (p *Poller) openTable(ctx context.Context, o *source.Outbox) (*table, error) {
	binding, order, problems, err := Examine(ctx, p.sql, o)
	if err != nil {
		return nil, err
	}
	for _, problem := range problems {
		if !problem.Mild {
			return nil, problem.refusal(o.Table.Name)
		}
		if p.first {
			p.Log.Warn("outbox polling is slow or out of order", "table", o.Table.Name, "reason", problem.Seen, "hint", problem.hint())
		}
	}
	p.LogUnnamed(o, binding)
	t := &table{Outbox: o, binding: binding, limit: p.Config.Poll.Batch, floors: newFloors()}
	t.prepare(order)
	return t, nil
}

// hash returns the SQL expression for a hash of a row's aggregate id.
func (t *table) hash() string {
	_, id := t.binding.AggregateColumns()
	return hash("t." + pgx.Identifier{id}.Sanitize())
}

func (t *table) prepare(order string) {
	name, by := t.QuotedName(), "t."+pgx.Identifier{order}.Sanitize()
	unpublished, finish := "t."+source.PublishedAt+" IS NULL", "UPDATE "+name+" AS t SET "+source.PublishedAt+" = now()"
	if t.PublishedAt == "" {
		unpublished, finish = "true", "DELETE FROM "+name+" AS t"
	}
	aggregate := t.aggregate(by)
	// due selects the unpublished rows of the partition p.part, but for parked ones and those that wait behind them. The two arrays of
	// blocked are those of blockedRows.
	due := func(columns, floor, aggregates, places, limit string) string {
		return "SELECT " + columns + " FROM " + name + " AS t WHERE " + unpublished + " AND " + partition(t.hash()) + " = p.part AND " +
			by + " > " + floor + " AND (" + aggregate + " <> ALL (" + aggregates + "::bigint[]) OR " + by +
			" < (SELECT b.place FROM unnest(" + aggregates + "::bigint[], " + places + "::bigint[]) AS b(aggregate, place) WHERE b.aggregate = " + aggregate + "))" +
			" ORDER BY " + by + " LIMIT " + limit
	}
	var columns strings.Builder
	for _, c := range t.binding.Columns() {
		columns.WriteString(", t." + pgx.Identifier{c.Name}.Sanitize())
	}
	t.heads = `SELECT p.part, h.place, pg_snapshot_xmin(pg_current_snapshot())::text::bigint, pg_snapshot_xmax(pg_current_snapshot())::text::bigint
 FROM unnest($1::bigint[]) WITH ORDINALITY AS f(floor, n), LATERAL (SELECT (f.n - 1)::int) AS p(part)
 LEFT JOIN LATERAL (` + due(by+"::bigint AS place", "f.floor", "$2", "$3", "1") + `) AS h ON true`
	// MATERIALIZED keeps the planner from locking partitions before they are sorted, which would lock all of them.
	t.claim = `WITH heads AS MATERIALIZED (
 SELECT p.part, h.place FROM unnest($1::bigint[]) WITH ORDINALITY AS f(floor, n), LATERAL (SELECT (f.n - 1)::int) AS p(part),
  LATERAL (` + due(by+" AS place", "f.floor", "$2", "$3", "1") + `) AS h ORDER BY h.place)
SELECT part FROM heads WHERE pg_try_advisory_xact_lock((hashtextextended('tidegate poll ' || $4::text, 0) & -64) | part) LIMIT $5::int`
	t.read = `SELECT p.part, r.* FROM unnest($1::int[], $2::bigint[]) AS p(part, floor),
  LATERAL (` + due("t.ctid AS row_ctid, "+by+" AS row_place, "+aggregate+" AS row_aggregate"+columns.String(), "p.floor", "$3", "$4", "$5::int") +
		`) AS r ORDER BY r.row_place`
	created := "NULL::timestamptz"
	if c := t.binding.CreatedAtColumn(); c != "" {
		created = "t." + pgx.Identifier{c}.Sanitize()
	}
	t.count = "SELECT (SELECT count(*) FROM (SELECT FROM " + name + " AS t WHERE " + unpublished + " LIMIT $1) AS s), (SELECT extract(epoch FROM now() - min(h.created))::float8" +
		" FROM (SELECT part, " + strconv.Itoa(math.MinInt64) + " AS floor FROM generate_series(0, " + strconv.Itoa(partitions-1) + ") AS part) AS p, LATERAL (" + due(created+" AS created", "p.floor", "'{}'", "'{}'", "1") + ") AS h)"
	t.has = "SELECT EXISTS (SELECT FROM " + name + " AS t WHERE " + unpublished + " AND " + partition(t.hash()) + " = ANY ($1::int[]) AND " + by + " = $2)"
	t.finish = finish + " WHERE t.ctid = ANY ($1::text[]::tid[]) AND " + by + " = ANY ($2::bigint[]) AND " + unpublished
}

// aggregate returns the SQL expression for a hash of a row's aggregate. A row whose aggregate is unknown has one of its own, so that no
// other waits behind it.
func (t *table) aggregate(place string) string {
	typ, id := t.binding.AggregateColumns()
	hash, known := t.hash(), "t."+pgx.Identifier{id}.Sanitize()+" IS NOT NULL"
	if typ != "" {
		typ = "t." + pgx.Identifier{typ}.Sanitize()
		hash, known = "hashtextextended("+typ+"::text, "+hash+")", known+" AND "+typ+" IS NOT NULL"
	}
	return "CASE WHEN " + known + " THEN " + hash + " ELSE hashtextextended(" + place + "::text, 1) END"
}

// begin starts the transaction of a batch, with values in the form that the replication stream has. If this instance dies, the server
// ends the transaction and frees its locks after idleTimeout.
func (p *Poller) begin(ctx context.Context) error {
	return p.sql.PgConn().Exec(ctx, fmt.Sprintf("BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL idle_in_transaction_session_timeout = '%ds'; %s",
		int(idleTimeout.Seconds()), strings.Join(backfill.AsReplicated, "; "))).Close()
}

// lockPartitions locks up to limit partitions that have unpublished rows, the oldest first. It leaves out those that another poller has
// locked.
func (p *Poller) lockPartitions(ctx context.Context, t *table, blocked blockedRows, limit int) ([]int32, error) {
	rows, err := p.sql.Query(ctx, t.claim, t.floors.all(), blocked.aggregates, blocked.places, t.Table.Name, limit)
	if err != nil {
		return nil, err
	}
	return pgx.CollectRows(rows, pgx.RowTo[int32])
}

// readRows calls each with the first unpublished rows of each partition, in the table's order. It is a statement of its own, so that its
// snapshot sees what the poller that had the partitions locked before has marked. values are valid only during the call. If each returns
// false, the remaining rows are left to the next batch.
func (p *Poller) readRows(ctx context.Context, t *table, parts []int32, blocked blockedRows, perPartition int, each func(raw rawRow) bool) error {
	rows, err := p.sql.Query(ctx, t.read, pgx.QueryExecModeExec, pgx.QueryResultFormats{pgx.TextFormatCode}, parts, t.floors.of(parts), blocked.aggregates, blocked.places, perPartition)
	if err != nil {
		return err
	}
	defer rows.Close()
	var values decoder.Tuple
	for enough := false; rows.Next(); {
		if enough {
			continue
		}
		raw := rows.RawValues()
		values = backfill.Tuple(values[:0], raw[4:])
		enough = !each(rawRow{string(raw[0]), string(raw[1]), string(raw[2]), string(raw[3]), values})
	}
	return rows.Err()
}

// rawRow is a row as the server has sent it.
type rawRow struct {
	part, ctid, place, aggregate string
	values                       decoder.Tuple
}
