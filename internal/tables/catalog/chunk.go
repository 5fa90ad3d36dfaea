package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgcompare"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// ChunkQuery selects the next rows of a published table, in the order of its key. Only PostgreSQL compares keys. Rows outside the
// filter are treated as absent, so not even their keys are returned.
type ChunkQuery struct {
	Shape *changes.Shape
	// After and Upto are the keys between which to read. Upto is included, and nil means no bound.
	After, Upto []string
	// Keys limits the chunk to the rows with these keys, unless it is nil.
	Keys [][]string
	// Box limits the chunk to the rows whose bounding box touches it, unless it is nil. The others are scanned and left out.
	Box        []float64
	AssumeSRID int
	// Rows and Bytes limit the chunk. It ends with the row that exceeds Bytes.
	Rows, Bytes int
	// MaxRow is the most bytes of a row's text, or 0 for no limit. The values of a larger row stay in PostgreSQL.
	MaxRow int
}

// Chunk holds rows as one snapshot sees them.
type Chunk struct {
	// Rows have their values in the order of Shape.Columns.
	Rows []decoder.Tuple
	// TooLarge has the rows above MaxRow, by their index in Rows. Only their key and a small geometry are known.
	TooLarge map[int]error
	// Scanned counts the rows, including those outside the box.
	Scanned int
	// Last is the last key that was scanned.
	Last []string
	// More means that a limit was reached, so further rows may follow.
	More bool
	// Greatest is the table's last key. It is read only if the query has no Upto.
	Greatest []string
	// Estimate is the number of the table's rows according to its statistics. It is 0 with a filter.
	Estimate int64

	// Xmax is the transaction from which on the snapshot sees none.
	Xmax uint64
	// Running lists the earlier transactions that the snapshot does not see.
	Running []uint64
	// Rewritten means that the table got a new file after the snapshot was taken, which may then see no rows in it.
	Rewritten bool
}

// Sees reports whether the snapshot sees a committed transaction. The stream sends ids without their epoch, but a slot keeps them within
// 2^31 of the newest.
func (c *Chunk) Sees(xid uint32) bool {
	age := int32(uint32(c.Xmax) - xid) //nolint:gosec // ids wrap around
	return age > 0 && !slices.Contains(c.Running, c.Xmax-uint64(age))
}

// chunkCatalog also makes the key's operators visible. Otherwise > may compare a type such as citext as text, and disagree with ORDER BY.
var chunkCatalog = `SELECT pg_snapshot_xmax(pg_current_snapshot())::text::int8, ARRAY(SELECT pg_snapshot_xip(pg_current_snapshot())::text::int8),
	bool_or(relfilenode <> pg_relation_filenode(oid)) IS TRUE, COALESCE(sum(reltuples) FILTER (WHERE relkind = 'r' AND reltuples > 0), 0)::int8,
	bool_or(relkind = 'p') IS TRUE,
	(SELECT count(*) FROM pg_attribute WHERE attrelid = $1 AND attrelid = to_regclass($2) AND attname = ANY ($3::text[])),
	COALESCE((SELECT extnamespace::regnamespace::text FROM pg_extension WHERE extname = 'postgis'), ''),
	set_config('search_path', concat_ws(',', NULLIF(current_setting('search_path'), ''), (SELECT string_agg(opcnamespace::regnamespace::text, ',')
		FROM pg_index, pg_opclass o WHERE indrelid = $1 AND indisunique AND o.oid = ANY (indclass) AND opcnamespace <> 'pg_catalog'::regnamespace)), true)
	FROM pg_class WHERE oid IN (` + PartsSQL("$1") + `)`

// ReadChunk reads a chunk in one short transaction.
// conn must not be in a transaction. If PostGIS fails on a Box, the chunk is read again without it, and may then have rows outside the box.
func ReadChunk(ctx context.Context, conn *pgx.Conn, q ChunkQuery) (*Chunk, error) {
	c := &Chunk{}
	begin := "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SET LOCAL lock_timeout = '500ms'; SET LOCAL jit = off; " + strings.Join(outboxsql.AsReplicated, "; ") +
		"; SELECT FROM " + outboxsql.Quote(q.Shape.Name) + " LIMIT 0" // locks the table
	_, err := conn.Exec(ctx, begin)
	if err == nil {
		err = q.read(ctx, conn, c)
	}
	_, rollbackErr := conn.Exec(ctx, "ROLLBACK")
	if err == nil {
		err = rollbackErr
	}
	if pgerr.Is(err, pgerr.InternalError) && q.Box != nil {
		q.Box = nil // PostGIS cannot transform some row. Too many rows do no harm.
		return ReadChunk(ctx, conn, q)
	}
	if err != nil {
		return nil, fmt.Errorf("read table %s: %w", q.Shape.Name, err)
	}
	return c, nil
}

// read fills a chunk within the open transaction: first its snapshot, then the last key if that is needed, and then its rows.
func (q *ChunkQuery) read(ctx context.Context, conn *pgx.Conn, c *Chunk) error {
	var (
		keyNames    []string
		keysFound   int
		partitioned bool
		postgis     string
	)
	s := q.Shape
	for _, i := range s.Key {
		keyNames = append(keyNames, s.Columns[i].Name)
	}
	err := conn.QueryRow(ctx, chunkCatalog, s.OID, outboxsql.Quote(s.Name), keyNames).
		Scan(&c.Xmax, &c.Running, &c.Rewritten, &c.Estimate, &partitioned, &keysFound, &postgis, nil)
	if err != nil {
		return err
	}
	if keysFound != len(keyNames) {
		return errors.New("it was replaced, or has lost a column of its key")
	}
	if len(s.Only) > 0 {
		c.Estimate = 0
	}

	from := outboxsql.Quote(s.Name) + " AS t"
	if !partitioned {
		from = "ONLY " + from
	}
	key := outboxsql.List(keyNames, outboxsql.Column)
	descending := outboxsql.List(keyNames, func(name string) string { return outboxsql.Column(name) + " DESC" })
	selected, err := selectedByIndex(ctx, conn, s)
	if err != nil {
		return err
	}

	if q.Upto == nil {
		err = outboxsql.Rows(ctx, conn, "SELECT "+key+" FROM "+from+" WHERE "+selected+" ORDER BY "+descending+" LIMIT 1", nil, func(row decoder.Tuple) error {
			for _, v := range row {
				c.Greatest = append(c.Greatest, string(v.Data))
			}
			return nil
		})
		if err != nil {
			return err
		}
	}

	return q.readRows(ctx, conn, c, func(q *ChunkQuery) string { return q.scan(from, selected, keyNames, postgis) })
}

// scan selects the rows as t, and whether each is wanted. A box is no condition, so that the statement is short however few rows are in it.
// It returns a FROM list. keyNames are the key's columns, and postgis is the schema of that extension.
func (q *ChunkQuery) scan(from, where string, keyNames []string, postgis string) string {
	key := "(" + outboxsql.List(keyNames, func(name string) string { return pgcompare.Base(outboxsql.Column(name)) }) + ")"
	literal := func(values []string) string {
		typed := make([]string, len(values))
		for i, v := range values {
			typed[i] = pgcompare.Typed(outboxsql.Literal(v), outboxsql.Column(keyNames[i]))
		}
		return "(" + strings.Join(typed, ", ") + ")"
	}

	if q.After != nil {
		where += " AND " + key + " > " + literal(q.After)
	}
	if q.Upto != nil {
		where += " AND " + key + " <= " + literal(q.Upto)
	}
	if q.Keys != nil {
		keys := make([]string, len(q.Keys))
		for i, k := range q.Keys {
			keys[i] = key + " = " + literal(k)
		}
		where += " AND (" + strings.Join(keys, " OR ") + ")"
	}

	columns := make([]string, len(q.Shape.Columns))
	for i, c := range q.Shape.Columns {
		columns[i] = outboxsql.Column(c.Name)
	}
	return fmt.Sprintf("(SELECT %s FROM %s WHERE %s ORDER BY %s LIMIT %d) AS t, LATERAL (%s) AS wanted(yes)",
		strings.Join(columns, ", "), from, where, outboxsql.List(keyNames, outboxsql.Column), q.Rows, q.inBox(postgis))
}

// inBox returns a query for whether the bounding box of the row t touches q.Box. postgis is the schema of that extension. It transforms the row
// and not the box, which may reach beyond the area of the row's SRID. Longitudes may differ by whole turns.
func (q *ChunkQuery) inBox(postgis string) string {
	if q.Box == nil {
		return "SELECT true"
	}
	east := q.Box[2]
	if q.Box[0] > q.Box[2] { // across the antimeridian
		east += 360
	}
	return fmt.Sprintf(`SELECT ceil((%[4]v - %[1]s.ST_XMax(g)) / 360) <= floor((%[6]v - %[1]s.ST_XMin(g)) / 360)
		AND %[1]s.ST_YMax(g) >= %[5]v AND %[1]s.ST_YMin(g) <= %[7]v
		FROM %[1]s.ST_Transform(%[1]s.ST_SetSRID(%[2]s::%[1]s.geometry, COALESCE(NULLIF(%[1]s.ST_SRID(%[2]s), 0), NULLIF(%[3]d, 0))), 4326) AS g OFFSET 0`,
		postgis, outboxsql.Column(q.Shape.Columns[q.Shape.Geometry].Name), q.AssumeSRID, q.Box[0], q.Box[1], east, q.Box[3])
}

// Writers returns the transactions that may have written to a table and have not ended, and their processes. Unless among is nil, it
// returns only those in it.
func Writers(ctx context.Context, conn *pgx.Conn, oid uint32, among []string) (transactions []string, processes string, err error) {
	err = conn.QueryRow(ctx, `SELECT array_agg(DISTINCT virtualtransaction), COALESCE(string_agg(DISTINCT COALESCE('pid ' || pid, 'prepared'), ', '), '')
		FROM pg_locks WHERE granted AND mode IN ('RowExclusiveLock', 'AccessExclusiveLock') AND ($2::text[] IS NULL OR virtualtransaction = ANY ($2))
		AND database = (SELECT oid FROM pg_database WHERE datname = current_database()) AND relation IN (`+PartsSQL("$1")+`)`, oid, among).Scan(&transactions, &processes)
	return transactions, processes, err
}
