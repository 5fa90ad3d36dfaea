package poller

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/backfill"
	"github.com/tidegate-cdc/tidegate/internal/parking"
	"github.com/tidegate-cdc/tidegate/internal/roworder"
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
	binding   *event.Binding
	lock      string // takes the table locks of finish
	claim     string // locks partitions that have unpublished rows
	claimFrom string // the same, for rows from the floor on
	read      string // reads their rows
	finish    string // marks published rows, or deletes them
	count     string // counts unpublished rows, and returns the age of the oldest in seconds
	has       string // reports whether a row at a place is unpublished: the one with a hash of its id, or any for 0
	at        string // reads the unpublished rows at a place
	floor     floor
	limit     int // rows of the next batch: fewer than poll.batch while rows are large

	unkept map[int64]unkeptRow // by aggregate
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
	if p.first {
		p.LogUnnamed(o, binding)
	}
	t := &table{Outbox: o, binding: binding, limit: p.Config.Poll.Batch, floor: floor{place: lowest}}
	t.prepare(order)
	return t, nil
}

// hash returns the SQL expression for a hash of a row's aggregate id.
func (t *table) hash() string {
	_, id := t.binding.AggregateColumns()
	return hash("t." + pgx.Identifier{id}.Sanitize())
}

func (t *table) prepare(order roworder.Order) {
	name, by := t.QuotedName(), "t."+pgx.Identifier{order.Column}.Sanitize()
	unpublished, finish := "t."+source.PublishedAt+" IS NULL", "UPDATE "+name+" AS t SET "+source.PublishedAt+" = now()"
	if t.PublishedAt == "" {
		unpublished, finish = "true", "DELETE FROM "+name+" AS t"
	}
	// LOCK TABLE needs more than a privilege on one column. EXPLAIN locks the table, its partitions and their indexes, and fires no trigger.
	if t.lock = "EXPLAIN " + finish; t.PublishedAt != "" {
		t.lock = "EXPLAIN UPDATE " + name + " SET " + source.PublishedAt + " = NULL"
	}
	null := "(" + strconv.FormatInt(lowest, 10) + ")::bigint"
	place := "coalesce(" + by + ", " + null + ")"
	aggregate := t.aggregate(place)
	id := hash("t." + pgx.Identifier{t.binding.IDColumn()}.Sanitize())
	from := " FROM " + name + " AS t WHERE " + unpublished + " AND " + partition(t.hash())
	// due selects the unpublished rows of the partition p.part, but for parked ones and those that wait behind them. $1 and $2 are the
	// arrays of blockedRows.
	due := from + " = p.part AND (" + aggregate + " <> ALL ($1::bigint[]) OR " + place +
		" < (SELECT b.place FROM unnest($1::bigint[], $2::bigint[]) AS b(aggregate, place) WHERE b.aggregate = " + aggregate + "))"
	every := "generate_series(0, " + strconv.Itoa(partitions-1) + ") AS p(part)"
	var columns strings.Builder
	for _, c := range t.binding.Columns() {
		columns.WriteString(", t." + pgx.Identifier{c.Name}.Sanitize())
	}
	// MATERIALIZED keeps the planner from locking partitions before they are sorted, which would lock all of them.
	claim := func(only string) string {
		return "WITH heads AS MATERIALIZED (SELECT p.part, h.place FROM " + every +
			", LATERAL (SELECT " + place + " AS place" + due + only + " ORDER BY " + by + ` LIMIT 1) AS h ORDER BY h.place)
SELECT part, place FROM heads WHERE pg_try_advisory_xact_lock((hashtextextended('tidegate poll ' || $3::text, 0) & -64) | part) LIMIT $4::int`
	}
	t.claim, t.claimFrom = claim(""), claim(" AND "+by+" >= $5::bigint")
	// A ctid is unique only within one partition of a partitioned table.
	first := func(only string) string {
		return "SELECT row_number() OVER () AS row_rank, s.* FROM (SELECT concat(t.tableoid, ' ', t.ctid) AS row_ctid, " + place + " AS row_place, " +
			aggregate + " AS row_aggregate, " + id + " AS row_id_hash" + columns.String() + due + only + " ORDER BY " + by + order.Ties() + " LIMIT $4::int) AS s"
	}
	rows := first("")
	if order.Nullable { // the index has NULL last
		rows = first(" AND "+by+" IS NULL") + " UNION ALL " + first(" AND "+by+" IS NOT NULL") + " ORDER BY row_place, row_rank LIMIT $4::int"
	}
	t.read = "SELECT p.part, r.* FROM unnest($3::int[]) AS p(part), LATERAL (" + rows + ") AS r ORDER BY r.row_place, r.row_rank"
	created := "NULL::timestamptz"
	if c := t.binding.CreatedAtColumn(); c != "" {
		created = "t." + pgx.Identifier{c}.Sanitize()
	}
	t.count = "SELECT (SELECT count(*) FROM (SELECT FROM " + name + " AS t WHERE " + unpublished + " LIMIT $1) AS s), (SELECT extract(epoch FROM now() - min(h.created))::float8" +
		" FROM " + every + ", LATERAL (SELECT " + created + " AS created" + from + " = p.part ORDER BY " + by + " LIMIT 1) AS h)"
	at := "SELECT " + id + " AS tidegate_id" + columns.String() + from + " = ANY ($1::int[]) AND " + by
	t.at = at + " = $2::bigint UNION ALL " + at + " IS NULL AND $2::bigint = " + null
	t.has = "SELECT EXISTS (SELECT FROM (" + t.at + ") AS r WHERE $3::bigint IN (0, r.tidegate_id))"
	// IS TRUE makes the list a hashed filter, and not a join that may read the whole table.
	t.finish = finish + " WHERE t.ctid = ANY (ARRAY(SELECT split_part(r, ' ', 2)::tid FROM unnest($1::text[]) AS r)) AND " +
		"((concat(t.tableoid, ' ', t.ctid), " + place + ") IN (SELECT * FROM unnest($1::text[], $2::bigint[])) AND " + unpublished + ") IS TRUE"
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
	began := time.Now()
	query, args := t.claim, []any{blocked.aggregates, blocked.places, t.Table.Name, limit}
	if t.floor.applies(began) {
		query, args = t.claimFrom, append(args, t.floor.place)
	} else {
		defer t.floor.searchedAll(began)
	}
	rows, err := p.sql.Query(ctx, query, args...)
	if err != nil {
		return nil, err
	}
	var (
		parts []int32
		part  int32
		head  int64
	)
	_, err = pgx.ForEachRow(rows, []any{&part, &head}, func() error {
		if parts = append(parts, part); len(parts) == 1 {
			t.floor.place = head
		}
		return nil
	})
	return parts, err
}

// holds reports whether the table has the row of a parked entry, unpublished. Other rows may have the same place.
func (p *Poller) holds(ctx context.Context, t *table, entry *parking.Row) (found bool, err error) {
	if err := p.begin(ctx); err != nil {
		return false, err
	}
	rows, err := p.sql.Query(ctx, t.at, pgx.QueryExecModeExec, pgx.QueryResultFormats{pgx.TextFormatCode}, everyPartition(), entry.Place)
	if err != nil {
		return false, err
	}
	for !found && rows.Next() {
		r := p.pool.Get()
		r.Outbox = t.Outbox
		r.Fill(t.binding, backfill.Tuple(nil, rows.RawValues()[1:]))
		r.Event.Position = event.Position{}
		found = r.Event.Key == nil && entry.Key == "" || nameOf(r) == entry.Name
		p.pool.Put(r)
	}
	if rows.Close(); rows.Err() != nil {
		return false, rows.Err()
	}
	_, err = p.sql.Exec(ctx, "commit")
	return found, err
}

// readRows calls each with the first unpublished rows of each partition, in the table's order. It is a statement of its own, so that its
// snapshot sees what the poller that had the partitions locked before has marked. values are valid only during the call. If each returns
// false, the remaining rows are left to the next batch.
func (p *Poller) readRows(ctx context.Context, t *table, parts []int32, blocked blockedRows, perPartition int, each func(raw rawRow) bool) error {
	rows, err := p.sql.Query(ctx, t.read, pgx.QueryExecModeExec, pgx.QueryResultFormats{pgx.TextFormatCode}, blocked.aggregates, blocked.places, parts, perPartition)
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
		values = backfill.Tuple(values[:0], raw[6:])
		enough = !each(rawRow{string(raw[0]), string(raw[2]), string(raw[3]), string(raw[4]), string(raw[5]), values})
	}
	return rows.Err()
}

// rawRow is a row as the server has sent it.
type rawRow struct {
	part, ctid, place, aggregate, id string // the last two are hashes
	values                           decoder.Tuple
}
