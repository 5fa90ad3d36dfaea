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
	to          partHandler
	row         *TooLargeError
	wanted, key []int

	out        []byte
	incomplete bool
	missing    int // bytes of the message that have not arrived

	head            []byte // the beginning of a tuple's or a value's header
	column, columns int    // of the current tuple
	room            int    // bytes that it may still take
	value           int    // bytes left of the current value
	keep            bool   // the current value is read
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

// sift passes the buffered bytes through the sieve, and hands the change over at its end.
func (s *Stream) sift() (done bool, err error) {
	v := s.sieve
	if v.write(s.frames.Rest()); v.missing > 0 {
		return false, nil
	}
	s.sieve, s.fresh = nil, true
	if v.value > 0 || len(v.head) > 0 {
		return false, fmt.Errorf("%w: the row at %s ends within a value", wire.ErrMalformed, v.row.LSN)
	}
	if err := s.decode(v.out); err != nil {
		return false, fmt.Errorf("decode message at %s: %w", v.row.LSN, err)
	}
	return true, v.to.HandlePart(&s.msg, v.row, !v.incomplete)
}

func (v *sieve) write(data []byte) {
	v.missing -= len(data)
	for len(data) > 0 {
		n := min(v.value, len(data))
		if v.keep {
			v.out = append(v.out, data[:n]...)
		}
		if v.value, data = v.value-n, data[n:]; len(data) > 0 {
			v.head, data = append(v.head, data[0]), data[1:]
			v.readHeader()
		}
	}
}

// readHeader begins a tuple or a value, once its header is whole.
func (v *sieve) readHeader() {
	inTuple, kind := v.column < v.columns, decoder.ValueKind(v.head[0])
	switch {
	case !inTuple && len(v.head) == 1+2:
		v.column, v.columns, v.room = 0, int(binary.BigEndian.Uint16(v.head[1:])), v.row.Max
	case inTuple && (kind == decoder.ValueNull || kind == decoder.ValueUnchanged):
		v.column++
	case len(v.head) == 1+4:
		v.beginValue(int(binary.BigEndian.Uint32(v.head[1:])))
		v.column++
	default:
		return
	}
	v.out, v.head = append(v.out, v.head...), v.head[:0]
}

func (v *sieve) beginValue(size int) {
	wanted := slices.Contains(v.wanted, v.column)
	v.value, v.keep = size, wanted && size <= v.room || slices.Contains(v.key, v.column)
	if v.keep {
		v.room -= size
		return
	}
	v.head, v.incomplete = append(v.head[:0], byte(decoder.ValueUnchanged)), v.incomplete || wanted
}
