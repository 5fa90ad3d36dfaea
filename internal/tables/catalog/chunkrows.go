package catalog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// A statement cannot end when its rows have reached a size. So that of a chunk sends the values of small rows only. Each larger row that
// the chunk has room for is then read with a statement of its own, in the same snapshot.

// smallRowsFactor is how many times ChunkQuery.Bytes the small rows may have together. With less, more rows would need their own statement.
// In a chunk of 1,024 rows and 1 MiB, a row is small up to 16 KiB.
const smallRowsFactor = 16

// sizeLimit says which rows a statement sends with their values.
type sizeLimit struct {
	// text is the most bytes of a row's values as text.
	text int
	// stored is the most bytes that a value may take on disk to be converted to text. A larger one is not read, and counts with that size.
	stored int
}

// scanned is a row of the statement of a chunk.
type scanned struct {
	values decoder.Tuple
	// wanted is false for a row outside ChunkQuery.Box.
	wanted bool
	// omitted means that the row is wanted, but its values were not sent.
	omitted bool
	// size is the number of bytes of an omitted row.
	size int
}

// readRows fills the chunk with the rows that scan selects.
func (q *ChunkQuery) readRows(ctx context.Context, conn *pgx.Conn, c *Chunk, scan func(*ChunkQuery) string) error {
	maxRow := cmp.Or(q.MaxRow, math.MaxInt)
	smallRow := min(maxRow, q.Bytes, smallRowsFactor*q.Bytes/max(q.Rows, 1))
	rows, err := q.query(ctx, conn, scan(q), sizeLimit{text: smallRow, stored: smallRow})
	if err != nil {
		return err
	}

	size := 0
	for _, row := range rows {
		if row.omitted { // not small, so it gets its own statement
			one := &ChunkQuery{Shape: q.Shape, Keys: [][]string{q.Shape.KeyValues(row.values)}, Rows: 1}
			again, err := one.query(ctx, conn, scan(one), sizeLimit{text: maxRow, stored: math.MaxInt32})
			if err != nil {
				return err
			}
			if len(again) == 0 || !slices.Equal(q.Shape.KeyValues(again[0].values), one.Keys[0]) {
				return errors.New("a large row cannot be found by its key")
			}
			row = again[0]
		}

		if row.omitted { // even above MaxRow
			c.leaveOut(q, row)
		}
		if row.wanted {
			c.Rows = append(c.Rows, row.values)
			size += max(changes.Memory(row.values), row.size)
		} else {
			size += q.keyBytes(row.values)
		}
		c.Scanned++
		if size > q.Bytes {
			break
		}
	}

	if c.Scanned > 0 {
		c.Last = q.Shape.KeyValues(rows[c.Scanned-1].values)
		c.More = size > q.Bytes || c.Scanned == q.Rows
	}
	return nil
}

// leaveOut records that the next row is too large. Its omitted values have arrived as NULL, and are marked as unknown instead.
func (c *Chunk) leaveOut(q *ChunkQuery, row scanned) {
	if c.TooLarge == nil {
		c.TooLarge = map[int]error{}
	}
	c.TooLarge[len(c.Rows)] = &changes.TooLargeError{Size: row.size, Max: q.MaxRow}
	for i, v := range row.values {
		if v.Kind == decoder.ValueNull {
			row.values[i].Kind = decoder.ValueUnchanged
		}
	}
}

// query returns the scanned rows until they exceed q.Bytes. Of a row without its values, the key counts.
// The row that exceeds it is included. Later ones are received and dropped.
func (q *ChunkQuery) query(ctx context.Context, conn *pgx.Conn, scan string, limit sizeLimit) (rows []scanned, err error) {
	size := 0
	rows = make([]scanned, 0, q.Rows)
	err = outboxsql.Rows(ctx, conn, q.sql(scan, limit), nil, func(row decoder.Tuple) (err error) {
		if size > q.Bytes {
			return nil
		}
		r := scanned{values: row[2:].Clone(), wanted: outboxsql.IsTrue(row[0])}
		r.omitted = r.wanted && row[1].Data != nil
		if r.omitted {
			r.size, err = strconv.Atoi(string(row[1].Data))
		}
		if r.wanted && !r.omitted {
			size += changes.Memory(r.values)
		} else {
			size += q.keyBytes(r.values)
		}
		rows = append(rows, r)
		return err
	})
	return rows, err
}

// keyBytes returns the length of a row's key. An index takes a key of hundreds of kilobytes, if it can be compressed.
func (q *ChunkQuery) keyBytes(row decoder.Tuple) (n int) {
	for _, i := range q.Shape.Key {
		n += len(row[i].Data)
	}
	return n
}

// sql returns the statement for the rows of scan, a FROM list that defines t and wanted.yes. Its columns are:
//
//	wanted.yes  whether the row is in the box
//	large.size  the row's bytes if they exceed limit.text, and otherwise NULL
//	the values  in the order of Shape.Columns; of a large or unwanted row, all but the key and a small geometry are NULL
//
// OFFSET 0 keeps the planner from inlining a subquery, which would compute its expressions again at each use.
func (q *ChunkQuery) sql(scan string, limit sizeLimit) string {
	s := q.Shape
	values, sizes, conversions := measureColumns(s, limit.stored)
	if len(conversions) > 0 {
		scan += ", LATERAL (SELECT " + strings.Join(conversions, ", ") + " OFFSET 0) AS texts"
	}
	sizeIfLarge := fmt.Sprintf("NULLIF(GREATEST(%s, %d), %[2]d)", strings.Join(sizes, " + "), limit.text)

	for i, v := range values {
		switch {
		case slices.Contains(s.Key, i): // always sent
		case i == s.Geometry:
			values[i] = fmt.Sprintf("CASE WHEN large.size IS NULL OR octet_length(%s) <= %d THEN %[1]s END", v, min(limit.text, changes.MaxPlace))
		default:
			values[i] = "CASE WHEN wanted.yes AND large.size IS NULL THEN " + v + " END"
		}
	}

	keys := make([]string, len(s.Key))
	for n, i := range s.Key {
		keys[n] = outboxsql.Column(s.Columns[i].Name)
	}
	return fmt.Sprintf("SELECT wanted.yes, large.size, %s FROM %s, LATERAL (SELECT %s OFFSET 0) AS large(size) ORDER BY %s",
		strings.Join(values, ", "), scan, sizeIfLarge, strings.Join(keys, ", "))
}

// measureColumns returns SQL expressions: the value of each column, the terms that add up to a row's bytes, and the columns of the
// subquery texts, to which both refer. maxStored is sizeLimit.stored.
//
// The stored size says little about the text, which may be hundreds of times longer. So values are converted, once, and then measured.
func measureColumns(s *changes.Shape, maxStored int) (values, sizes, conversions []string) {
	values = make([]string, len(s.Columns))
	sizes = []string{"0::int8"}
	for i, c := range s.Columns {
		column := outboxsql.Column(c.Name)
		values[i] = column
		switch {
		case slices.Contains(s.Key, i) || slices.Contains(shortTypes, c.TypeOID): // too short to count
		case c.TypeOID == pgtype.TextOID || c.TypeOID == pgtype.VarcharOID: // a string tells its length without being read
			sizes = append(sizes, "COALESCE(octet_length("+column+"::text), 0)")
		default: // concat writes what the slot sends; a cast to text may not
			const toText = "CASE WHEN wanted.yes AND pg_column_size(%s) <= %d THEN concat(%[1]s) END AS v%[3]d"
			conversions = append(conversions, fmt.Sprintf(toText, column, maxStored, i))
			values[i] = "texts.v" + strconv.Itoa(i)
			sizes = append(sizes, "COALESCE(octet_length("+values[i]+"), pg_column_size("+column+"), 0)")
		}
	}
	return values, sizes, conversions
}

// shortTypes lists types whose values have a fixed size.
var shortTypes = []uint32{
	pgtype.BoolOID, pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.Float4OID, pgtype.Float8OID,
	pgtype.DateOID, pgtype.TimestampOID, pgtype.TimestamptzOID, pgtype.UUIDOID,
}
