package slot

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/slot/wire"
)

// partHandler is a Handler that receives some columns of inserts, updates and deletes above Config.MaxRow.
type partHandler interface {
	// Wanted returns the indexes of the columns to read, or nil to leave the row to OversizeHandler. Those of the key are read
	// regardless of their size, which their index bounds.
	Wanted(rel *decoder.Relation) (columns, key []int)
	// HandlePart is Handle for a message with decoder.ValueUnchanged for each value that was not read. complete reports whether the
	// wanted ones were: they fit into Config.MaxRow, in the old row and in the new one.
	HandlePart(m *decoder.Message, e *TooLargeError, complete bool) error
}

// rowHeader is the length of what precedes the rows of a change: its kind and the relation's OID.
const rowHeader = 1 + 4

// sieve rewrites a change while its bytes arrive, without the values that are unwanted or too large.
type sieve struct {
	to  partHandler
	row *TooLargeError
	// wanted and key are the results of partHandler.Wanted.
	wanted, key []int

	// out is the rewritten message so far.
	out []byte
	// incomplete is set once a wanted value was left out.
	incomplete bool
	// missing counts the bytes of the message that have not arrived.
	missing int

	// head holds as much of a tuple's or a value's header as has arrived.
	head []byte
	// column is the index of the next value, and columns the number of values, in the current tuple.
	column, columns int
	// room is how many more bytes the values of the current tuple may take.
	room int
	// value counts the bytes of the current value that are still to come.
	value int
	// keep is set if the current value is copied to out.
	keep bool
}

// startSieve begins to read the change of which data is the beginning. It returns false if h wants no part of it.
func (s *Stream) startSieve(h Handler, e *TooLargeError, data []byte) bool {
	to, ok := h.(partHandler)
	if !ok {
		return false
	}
	wanted, key := to.Wanted(e.Relation)
	if wanted == nil {
		return false
	}
	s.sieve = &sieve{to: to, row: e, wanted: wanted, key: key, out: slices.Clone(data[:rowHeader]), missing: e.Size - rowHeader}
	s.sieve.write(data[rowHeader:])
	return true
}

// sift passes the buffered bytes through the sieve, and hands the change over at its end. done is false while more bytes are needed. It
// must run before the next Fill or Next of s.frames, which would drop those bytes.
func (s *Stream) sift() (done bool, err error) {
	v := s.sieve
	v.write(s.frames.Rest())
	if v.missing > 0 {
		return false, nil
	}
	s.sieve = nil
	s.needsFlush = true
	if v.value > 0 || len(v.head) > 0 {
		return false, fmt.Errorf("%w: the row at %s ends within a value", wire.ErrMalformed, v.row.LSN)
	}
	if err := s.decode(v.out); err != nil {
		return false, fmt.Errorf("decode message at %s: %w", v.row.LSN, err)
	}
	return true, v.to.HandlePart(&s.msg, v.row, !v.incomplete)
}

// write takes the next bytes of the message. They may end anywhere, so headers are collected byte by byte.
func (v *sieve) write(data []byte) {
	v.missing -= len(data)
	for len(data) > 0 {
		n := min(v.value, len(data))
		if v.keep {
			v.out = append(v.out, data[:n]...)
		}
		v.value -= n
		data = data[n:]
		if len(data) > 0 {
			v.head = append(v.head, data[0])
			data = data[1:]
			v.readHeader()
		}
	}
}

// readHeader begins a tuple or a value, once its header is whole.
func (v *sieve) readHeader() {
	const (
		tupleHeader = 1 + 2 // its kind and the number of its columns
		valueHeader = 1 + 4 // its kind and its length
	)
	inTuple := v.column < v.columns
	kind := decoder.ValueKind(v.head[0])
	switch {
	case !inTuple && len(v.head) == tupleHeader:
		v.column = 0
		v.columns = int(binary.BigEndian.Uint16(v.head[1:]))
		v.room = v.row.Max
	case inTuple && (kind == decoder.ValueNull || kind == decoder.ValueUnchanged):
		v.column++
	case len(v.head) == valueHeader:
		v.beginValue(int(binary.BigEndian.Uint32(v.head[1:])))
		v.column++
	default:
		return
	}
	v.out = append(v.out, v.head...)
	v.head = v.head[:0]
}

// beginValue decides whether a value is kept. If it is not, its header becomes that of an unchanged value, which has no bytes.
func (v *sieve) beginValue(size int) {
	wanted := slices.Contains(v.wanted, v.column)
	wantedAndFits := wanted && size <= v.room
	v.value = size
	v.keep = wantedAndFits || slices.Contains(v.key, v.column)
	if v.keep {
		v.room -= size
		return
	}
	v.head = append(v.head[:0], byte(decoder.ValueUnchanged))
	if wanted {
		v.incomplete = true
	}
}
