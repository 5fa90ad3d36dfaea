package slot

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/pg/wire"
)

// partHandler is a Handler that receives some columns of inserts, updates and deletes above Config.MaxRow.
type partHandler interface {
	// Wanted returns the indexes of the columns to read, or nil to leave the row to OversizeHandler. Those of the key are read
	// regardless of their size, which their index bounds.
	Wanted(e *TooLargeError) (columns, key []int)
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
	wanted, key := to.Wanted(e)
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
	change := s.sieve
	if whole := change.write(s.frames.Rest()); !whole {
		return false, nil
	}
	s.sieve = nil                                                         // the next bytes begin another message
	s.needsFlush = true                                                   // the handler receives the change below
	if endsEarly := change.value > 0 || len(change.head) > 0; endsEarly { // a value or a header lacks bytes
		return false, fmt.Errorf("%w: the row at %s ends within a value", wire.ErrMalformed, change.row.LSN)
	}
	if err := s.decode(change.out); err != nil { // the rewritten change becomes s.msg
		return false, fmt.Errorf("decode message at %s: %w", change.row.LSN, err)
	}
	hasAllWanted := !change.incomplete
	return true, change.to.HandlePart(&s.msg, change.row, hasAllWanted)
}

// write takes the next bytes of the message, and reports whether all have arrived. They may end anywhere, so headers are collected byte by byte.
func (s *sieve) write(data []byte) (whole bool) {
	s.missing -= len(data)
	for len(data) > 0 {
		n := min(s.value, len(data))
		if s.keep {
			s.out = append(s.out, data[:n]...)
		}
		s.value -= n
		data = data[n:]
		if len(data) > 0 {
			s.head = append(s.head, data[0])
			data = data[1:]
			s.readHeader()
		}
	}
	return s.missing <= 0
}

// readHeader begins a tuple or a value, once its header is whole.
func (s *sieve) readHeader() {
	const (
		tupleHeader = 1 + 2 // its kind and the number of its columns
		valueHeader = 1 + 4 // its kind and its length
	)
	inTuple := s.column < s.columns
	kind := decoder.ValueKind(s.head[0])
	switch {
	case !inTuple && len(s.head) == tupleHeader:
		s.column = 0
		s.columns = int(binary.BigEndian.Uint16(s.head[1:]))
		s.room = s.row.Max
	case inTuple && (kind == decoder.ValueNull || kind == decoder.ValueUnchanged):
		s.column++
	case len(s.head) == valueHeader:
		s.beginValue(int(binary.BigEndian.Uint32(s.head[1:])))
		s.column++
	default:
		return
	}
	s.out = append(s.out, s.head...)
	s.head = s.head[:0]
}

// beginValue decides whether a value is kept. If it is not, its header becomes that of an unchanged value, which has no bytes.
func (s *sieve) beginValue(size int) {
	wanted := slices.Contains(s.wanted, s.column)
	wantedAndFits := wanted && size <= s.room
	s.value = size
	s.keep = wantedAndFits || slices.Contains(s.key, s.column)
	if s.keep {
		s.room -= size
		return
	}
	s.head = append(s.head[:0], byte(decoder.ValueUnchanged))
	if wanted {
		s.incomplete = true
	}
}
