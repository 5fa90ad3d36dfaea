package event

import (
	"cmp"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// Position is the position of a row in the history of its source. It consists of the timeline on which the transaction
// was written, the LSN at which the transaction's commit record begins, and the row's index among the transaction's
// published inserts. Positions of one source are compared in that order. Rows that were read from a table have the zero
// Position.
type Position struct {
	Timeline uint32
	Commit   decoder.LSN
	Index    uint32
}

// PositionLen is the length of a Position as text.
const PositionLen = 8 + 1 + 16 + 1 + 8

// IsZero reports whether the row has no position in the WAL.
func (p Position) IsZero() bool { return p == Position{} }

// Compare returns -1, 0 or +1 if p is before, at or after q. Comparing their texts has the same result.
func (p Position) Compare(q Position) int {
	if c := cmp.Compare(p.Timeline, q.Timeline); c != 0 {
		return c
	}
	if c := cmp.Compare(p.Commit, q.Commit); c != 0 {
		return c
	}
	return cmp.Compare(p.Index, q.Index)
}

// AppendText appends "<timeline, 8 hex>-<commit LSN, 16 hex>-<index, 8 hex>" to dst, in upper case.
func (p Position) AppendText(dst []byte) []byte {
	var raw [16]byte
	binary.BigEndian.PutUint32(raw[0:], p.Timeline)
	binary.BigEndian.PutUint64(raw[4:], uint64(p.Commit))
	binary.BigEndian.PutUint32(raw[12:], p.Index)
	var text [PositionLen]byte
	for i, b := range raw {
		const digits = "0123456789ABCDEF"
		at := 2*i + (i+4)/8 // a dash follows bytes 3 and 11
		text[at], text[at+1] = digits[b>>4], digits[b&15]
	}
	text[8], text[25] = '-', '-'
	return append(dst, text[:]...)
}

// String returns the text that AppendText writes.
func (p Position) String() string { return string(p.AppendText(make([]byte, 0, PositionLen))) }

// ParsePosition parses the text that AppendText writes.
func ParsePosition(s string) (Position, error) {
	if len(s) != PositionLen || s[8] != '-' || s[25] != '-' {
		return Position{}, fmt.Errorf("parse position %q: want <8 hex>-<16 hex>-<8 hex>", s)
	}
	var raw [16]byte
	if _, err := hex.Decode(raw[:], []byte(s[:8]+s[9:25]+s[26:])); err != nil || strings.ToUpper(s) != s {
		return Position{}, fmt.Errorf("parse position %q: want upper-case hexadecimal", s)
	}
	return Position{
		Timeline: binary.BigEndian.Uint32(raw[0:]),
		Commit:   decoder.LSN(binary.BigEndian.Uint64(raw[4:])),
		Index:    binary.BigEndian.Uint32(raw[12:]),
	}, nil
}

// IsUnannounced reports whether p may be the position of a feature's change without an outbox row, which only stored data of format 1
// has. Such a change has its position as its id. It is also true for an outbox row that the bridge has renumbered, because the tables'
// publication was dropped.
func (p Position) IsUnannounced() bool { return p.Index >= 1<<31 }
