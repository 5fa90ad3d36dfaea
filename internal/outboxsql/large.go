package outboxsql

import (
	"context"
	"encoding/hex"
	"fmt"
	"io"
	"slices"

	"github.com/jackc/pgx/v5/pgtype"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/pg/charset"
	"github.com/tidegate-cdc/tidegate/internal/pg/rowlimit"
	"github.com/tidegate-cdc/tidegate/internal/text/jsonpath"
)

// Sizes in bytes.
const (
	// leastLimit is the size of a row that is read whole with any configuration.
	leastLimit = 8 << 20
	// slack is for the parts of a result row that are not in its message.
	slack = 1 << 20
	// smallValue is the size of a value that is always read, so that a large row keeps its id and its aggregate.
	smallValue = 16 << 10
)

// Omitted describes what was left out of a large row. It is zero for a row that was read whole. A value that was left out is
// decoder.ValueUnchanged.
type Omitted struct {
	// Size is that of all values of the row, in bytes.
	Size int
	// Mapped means that a mapped column was left out, or has only the members that the mapping reads.
	Mapped bool
	// Err is why no event can be made of the rest, or nil.
	Err error
}

// Within returns the Spec for a reader that publishes to a NATS server with this max_payload.
func (s Spec) Within(maxPayload int) Spec {
	s.MaxPayload = maxPayload
	return s
}

// limit returns the size in bytes up to which a row is read whole. A longer payload cannot fit into a message. A payload can take more space
// in its row than in its message: as base64, as an escaped JSON member, or as the hexadecimal text of a bytea.
func (t *Table) limit() int {
	payload := t.Binding.Field("payload")
	longest := t.MaxPayload
	if payload.Decode == "base64" {
		longest += longest / 2 // with line breaks
	}
	if payload.Path != "" {
		longest *= len(`\u0001`)
	}
	if t.TypeOf(payload.Column) == pgtype.ByteaOID || len(payload.Columns) > 0 {
		longest *= 2
	}
	return max(leastLimit, t.MaxRow, longest) + slack
}

// Rows is the function Rows for a query that returns the table's columns, the first of them at the index at. Of a row above the
// limit, it reads only what the mapping uses, as far as that fits.
func (t *Table) Rows(ctx context.Context, q Querier, sql string, args []any, at int, each func(decoder.Tuple, Omitted) error) error {
	s := sieve{t: t, at: at, limit: t.limit()}
	if conn := connOf(q); conn != nil {
		s.charset = charset.Of(conn.PgConn())
		undo := rowlimit.Set(conn.PgConn(), s.limit, s.filter)
		defer undo()
	}
	return Rows(ctx, q, sql, args, func(row decoder.Tuple) error {
		if s.row.Size == 0 {
			return each(row, Omitted{})
		}
		return each(row, s.finish(row))
	})
}

// sieve chooses what is read of the large rows of one query.
type sieve struct {
	t         *Table
	at, limit int
	charset   *charset.Charset
	row       sieved
}

// sieved describes the large row that is arriving.
type sieved struct {
	Omitted
	// kept is the bytes that were read.
	kept int
	// absent holds the indexes of the values that were left out.
	absent []int
	// lacking names a column without which no event can be made, or is "".
	lacking string
	// invalid means that this column is not too large, but has no JSON.
	invalid bool
}

// filter is a rowlimit.Filter: it is called for the values of a row above the limit, and returns what is kept of one, or nil. index counts the
// columns of the query. It notes in s.row what it has left out, until finish.
func (s *sieve) filter(index, size int, value io.Reader) []byte {
	columns := s.t.Binding.Columns()
	if index < s.at || index >= s.at+len(columns) {
		return readAll(value, size)
	}
	s.row.Size += size
	if size <= smallValue {
		return readAll(value, size)
	}
	kept := s.keep(columns[index-s.at], size, value)
	s.row.kept += len(kept)
	if kept == nil {
		s.row.absent = append(s.row.absent, index)
	}
	return kept
}

// keep returns what is needed of a value that is not small, or nil. If a mapped value is cut down or left out, it notes that in s.row, and
// whether an event can still be made.
func (s *sieve) keep(c event.Column, size int, value io.Reader) (kept []byte) {
	if !slices.Contains(s.t.Binding.Mapped(), c.Name) {
		return nil
	}
	room := max(s.limit-s.row.kept, smallValue)
	paths, whole := s.t.pathsInto(c.Name)
	if whole && size <= room {
		return readAll(value, size)
	}
	complete := false
	if len(paths) > 0 { // even a row that is refused needs its aggregate
		kept, complete = s.prune(c, jsonpath.Pruner{Paths: paths, Limit: room}, value)
	}
	s.row.Mapped = true
	if whole || !complete {
		s.row.lacking = c.Name
		s.row.invalid = !whole && kept == nil
	}
	return kept
}

// prune is jsonpath.Pruner.Prune for the text of a column.
func (s *sieve) prune(c event.Column, p jsonpath.Pruner, value io.Reader) (doc []byte, complete bool) {
	if c.TypeOID != pgtype.ByteaOID {
		if s.charset != nil {
			p.ToUTF8 = s.charset.String
		}
		return p.Prune(value)
	}
	const prefix = `\x`
	readAll(value, len(prefix))
	p.Limit /= 2
	doc, complete = p.Prune(hex.NewDecoder(value))
	if doc == nil {
		return nil, false
	}
	return hex.AppendEncode([]byte(prefix), doc), complete
}

func readAll(value io.Reader, size int) []byte {
	data := make([]byte, size)
	_, _ = io.ReadFull(value, data) // an error fails the query
	return data
}

// finish marks the values that were left out of a row, and prepares for the next one.
func (s *sieve) finish(row decoder.Tuple) Omitted {
	done := s.row
	s.row = sieved{}
	for _, index := range done.absent {
		row[index].Kind = decoder.ValueUnchanged
	}
	switch {
	case done.lacking == "":
	case done.invalid:
		done.Err = fmt.Errorf("column %s: invalid JSON, in a row of %d bytes", done.lacking, done.Size)
	case s.t.MaxRow > 0:
		done.Err = fmt.Errorf("the row has %d bytes, more than publish.max_row, %d: column %s was not read", done.Size, s.t.MaxRow, done.lacking)
	default:
		done.Err = fmt.Errorf("the row has %d bytes, too many for a message within max_payload: column %s was not read", done.Size, done.lacking)
	}
	return done.Omitted
}

// mappingKeys are the keys of outboxes[].columns, of all kinds.
var mappingKeys = []string{
	"id", "created_at", "aggregate_type", "aggregate_id", "event_type", "version", "payload", "headers", "traceparent",
	"feature_id", "feature_version", "routing_key", "previous_routing_key", "previous_place", "schema_version",
}

// pathsInto returns the paths that the mapping reads in a mapped column, and whether it needs the whole value too.
func (t *Table) pathsInto(column string) (paths [][]jsonpath.Step, whole bool) {
	var fields []event.Field
	for _, key := range mappingKeys {
		fields = append(fields, t.Binding.Field(key))
	}
	for _, h := range t.Headers {
		fields = append(fields, h.Field)
	}
	whole = slices.Contains(t.Carried, column) || t.Only[column] != nil
	for _, f := range fields {
		switch {
		case f.Column == column && f.Path != "":
			path, _ := jsonpath.Parse(f.Path) // it was validated
			paths = append(paths, path)
		case f.Column == column, slices.Contains(f.Columns, column):
			whole = true
		}
	}
	return paths, whole || len(paths) == 0
}
