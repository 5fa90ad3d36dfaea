package outboxsql

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgcatalog"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
)

// Activity is what the server's statistics and catalog say about a table with its partitions.
type Activity struct {
	Bytes int64
	// Updates and Deletes count the rows that were updated and deleted since the statistics were reset.
	Updates, Deletes int64
	// Dead counts the rows that wait for vacuum.
	Dead        int64
	Partitioned bool
	// At is the server's time at which this was read.
	At time.Time
}

// bytesSQL adds up the sizes of the tables that pgcatalog.Parts selects.
const bytesSQL = "coalesce(sum(pg_relation_size(id)), 0)::bigint"

// SmallTable is the size in bytes up to which monitoring may read a table whole.
const SmallTable = 16 << 20

// ReadActivity reads the statistics and the catalog, and no row.
func ReadActivity(ctx context.Context, q Querier, table string) (a Activity, err error) {
	err = a.scan(q.QueryRow(ctx, activitySQL(), Quote(table)), table)
	return a, err
}

// Queue adds the query of ReadActivity to a batch, which then fills a.
func (a *Activity) Queue(batch *pgx.Batch, table string) {
	batch.Queue(activitySQL(), Quote(table)).QueryRow(func(row pgx.Row) error { return a.scan(row, table) })
}

func activitySQL() string {
	return `SELECT ` + bytesSQL + `, sum(pg_stat_get_tuples_updated(id))::bigint, sum(pg_stat_get_tuples_deleted(id))::bigint, sum(pg_stat_get_dead_tuples(id))::bigint,
		(SELECT relkind = 'p' FROM pg_class WHERE oid = $1::text::regclass), clock_timestamp()
		FROM (` + pgcatalog.Parts("$1::text::regclass") + ") AS part"
}

func (a *Activity) scan(row pgx.Row, table string) error {
	if err := row.Scan(&a.Bytes, &a.Updates, &a.Deletes, &a.Dead, &a.Partitioned, &a.At); err != nil {
		return fmt.Errorf("read size of %s: %w", table, err)
	}
	return nil
}

// newestRows and newestPages limit how much of a table NewestRows selects.
const newestRows, newestPages = 20_000, 200

// NewestRows returns a condition for about the newest rows of a large table, with which a statement reads no others. Without an index, these
// are the rows in the last pages of the table, or of its newest partition.
func NewestRows(ctx context.Context, q Querier, t *Table) (string, error) {
	indexes, err := ReadIndexes(ctx, q, t.Name, "")
	if err != nil {
		return "", err
	}
	if index, found := indexes.Ordering(t.Growing()...); found {
		key := Column(index.Column)
		newest := fmt.Sprint("SELECT ", key, " AS value", t.From(), " WHERE ", key, " IS NOT NULL ORDER BY 1", index.Descending(), " LIMIT ", newestRows)
		return key + " >= (SELECT value FROM (" + newest + ") AS newest ORDER BY 1 LIMIT 1)", nil
	}

	var pages int64
	query := "SELECT coalesce((SELECT pg_relation_size(id) / current_setting('block_size')::int FROM (" + pgcatalog.Parts("$1::text::regclass") +
		") AS part WHERE pg_relation_size(id) > 0 ORDER BY id DESC LIMIT 1), 0)"
	err = q.QueryRow(ctx, query, t.Quoted()).Scan(&pages)
	// A page has at most 291 rows. A range of ctid would read the whole table on PostgreSQL 13.
	return fmt.Sprintf("t.ctid = ANY (ARRAY (SELECT format('(%%s,%%s)', page, line)::tid FROM generate_series(%d, %d) page, generate_series(1, 291) line))",
		max(0, pages-newestPages), pages-1), err
}

// mayReadSQL is the condition of MayRead for the row t of pg_class.
const mayReadSQL = "has_schema_privilege(t.relnamespace, 'USAGE') AND has_table_privilege(t.oid, 'SELECT') AND NOT row_security_active(t.oid)"

// mayReadQuery is the query of MayRead for the table $1.
const mayReadQuery = "SELECT coalesce(bool_and(" + mayReadSQL + "), false) FROM pg_class t WHERE t.oid = (" + oidOfName + ")"

// MayRead reports whether the table exists, and the role may read every row of it.
func MayRead(ctx context.Context, q Querier, table string) (may bool, err error) {
	err = q.QueryRow(ctx, mayReadQuery, table).Scan(&may)
	return may, err
}

// TimedOut reports whether a statement was ended by statement_timeout or lock_timeout.
func TimedOut(err error) bool {
	return pgerr.Is(err, pgerr.QueryCanceled, pgerr.LockNotAvailable)
}
