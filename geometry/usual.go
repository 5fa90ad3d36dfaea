package geometry

import (
	"encoding/binary"
	"math"
	mathbits "math/bits"
	"strconv"
)

// appendUsual is the fast way to write a line without Z, which is most of the work for a large geometry. It appends the positions at
// i, i+step and so on, each with a comma after it, and with the numbers that AppendNumber would write.
//
// It stops at the end of the line, when dst would have to grow, and before a position with an unusual number: one beyond 180, one that lies
// halfway between two roundings, or one with at most one decimal. It returns the index of the first position that it has not written.
func appendUsual(dst []byte, line []float64, i, step int) (_ []byte, next int) {
	for ; i >= 0 && i+1 < len(line) && cap(dst)-len(dst) >= len(room{}); i += step {
		x, y := line[i], line[i+1]
		xUnits, yUnits := units(x), units(y)
		if xUnits%1e6 == 0 || yUnits%1e6 == 0 {
			break
		}

		r := (*room)(dst[len(dst):cap(dst)])
		end := r.decimals(r.head(0, '[', x, xUnits), xUnits)
		end = r.decimals(r.head(end, ',', y, yUnits), yUnits)
		binary.LittleEndian.PutUint16(r[end&within:], ']'|','<<8)
		dst = dst[:len(dst)+int(end)+2]
	}
	return dst, i
}

// units returns the size of v in units of the last decimal, rounded as in AppendNumber. It returns 0 beyond 180, and for a half.
func units(v float64) uint32 {
	scaled := float64(math.Abs(v) * scale)
	rounded := float64(scaled + 1<<52)
	if off := scaled - (rounded - 1<<52); scaled <= 180*scale && off*off < 0.25 {
		return uint32(math.Float64bits(rounded))
	}
	return 0
}

// room is where a position is written, a word at a time. The text has at most 28 bytes, so masking an offset with within does
// not change it. The mask only saves the compiler's bounds checks.
type room [within + 9]byte

const within = 31

// head writes a separator at an offset, and then v up to its first decimal. It returns the offset after them.
func (r *room) head(at uint64, separator byte, v float64, units uint32) uint64 {
	r[at&within] = separator
	if v < 0 {
		at++
		r[at&within] = '-'
	}
	head := heads[units/1e6]
	binary.LittleEndian.PutUint64(r[at&within+1:], head)
	return at + 1 + head>>56
}

// decimals writes the other six decimals, without trailing zeros, and returns the offset after them.
func (r *room) decimals(at uint64, units uint32) uint64 {
	digits := uint64(threeDigits[units%1e6/1000]) | uint64(threeDigits[units%1000])<<24
	binary.LittleEndian.PutUint64(r[at&within:], digits|0x30303030_30303030)
	return at + uint64(mathbits.Len64(digits|1)+7)/8
}

// heads holds the text of each tenth of a degree, such as "13.4" at index 134. The first character is in the lowest byte, and the
// length in the highest.
var heads = func() (table [1801]uint64) {
	for tenths := range table {
		var word [8]byte
		text := strconv.AppendInt(word[:0], int64(tenths/10), 10)
		text = append(text, '.', '0'+byte(tenths%10))
		word[7] = byte(len(text))
		table[tenths] = binary.LittleEndian.Uint64(word[:])
	}
	return table
}()
