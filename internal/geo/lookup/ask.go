package lookup

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

var (
	binaryFormat = []int16{1}
	// parameterTypes are text[] for the keys, and int8 for the room.
	parameterTypes = []uint32{1009, 20}
)

// ask runs one statement, and fills rows as the answers arrive. It returns how many it has filled, also after an error. It reads the result
// to its end, so that no lock or snapshot is held while the rows wait for NATS.
func (s *session) ask(ctx context.Context, rows []*Row, room int, exec func(context.Context, [][]byte) *pgconn.ResultReader) (filled int, _ error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()

	result := exec(ctx, [][]byte{keysOf(rows), binary.BigEndian.AppendUint64(nil, uint64(room))})

	var bad error
	for result.NextRow() && bad == nil {
		filled, bad = s.read(rows, filled, result.Values())
	}

	doing := "look up " + rows[0].Table.Table
	if _, err := result.Close(); err != nil {
		if errors.Is(err, pgsession.ErrUnanswered) {
			err = errSilent
		}
		return filled, classifyResult(doing, result, err)
	}
	if filled == 0 {
		return 0, fmt.Errorf("%s: %w", doing, cmp.Or(bad, errKeyChanged))
	}
	return filled, nil
}

// read fills the row that one result row answers, and returns how many are filled then, or 0 with an error. An id that is not unique has several
// answers. If the result row carries the statement's snapshot, read also replaces s.snapshot.
func (s *session) read(rows []*Row, filled int, values [][]byte) (int, error) {
	if len(values) != columns || len(values[colOrdinal]) != 4 {
		return 0, errors.New("unexpected columns in the result")
	}
	ordinal := int(binary.BigEndian.Uint32(values[colOrdinal]))
	if ordinal < max(filled, 1) || ordinal > min(filled+1, len(rows)) {
		return 0, fmt.Errorf("unexpected row %d of %d in the result", ordinal, len(rows))
	}
	if values[colSnapshot] != nil {
		if err := s.snapshot.Parse(string(values[colSnapshot])); err != nil {
			return 0, err
		}
	}

	s.received += len(values[colEWKB]) + len(values[colValues])
	fill(rows[ordinal-1], values)
	return ordinal, nil
}

// keysOf returns the ids, or the given geometries, as a text[] in binary format. Nulls need not be announced: the server
// finds them.
func keysOf(rows []*Row) []byte {
	const textOID = 25
	head := [...]uint32{1, 0, textOID, uint32(len(rows)), 1} // dimensions, no nulls announced, type, length, lower bound
	size := 4 * (len(head) + len(rows))
	for _, r := range rows {
		size += len(r.key())
	}

	keys := make([]byte, 0, size)
	for _, v := range head {
		keys = binary.BigEndian.AppendUint32(keys, v)
	}
	for _, r := range rows {
		length := uint32(len(r.key()))
		if r.Given && r.Geometry == nil {
			length = math.MaxUint32
		}
		keys = binary.BigEndian.AppendUint32(keys, length)
		keys = append(keys, r.key()...)
	}
	return keys
}

// key returns what a statement gets for the row.
func (r *Row) key() []byte {
	if r.Given {
		return r.Geometry
	}
	return r.ID
}
