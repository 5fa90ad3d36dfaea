package geometry

import (
	"bytes"
	"encoding/binary"
	"math"
	mathbits "math/bits"
	"strconv"
)

// Decimals is the number of decimals of a published coordinate, which is about a centimetre.
const Decimals = 7

const (
	scale    = 1e7
	maxFixed = 1e8 // below this value, v * scale is precise enough to detect a half
)

// AppendNumber appends v as a JSON number with at most 7 decimals, rounded exactly as strconv rounds, without trailing zeros and
// never as -0. v must be finite.
func AppendNumber(dst []byte, v float64) []byte {
	a := math.Abs(v)
	if a >= maxFixed {
		return appendSlow(dst, v)
	}

	scaled := float64(a * scale)
	// Adding 2^52 rounds to an integer, and leaves it in the lowest bits.
	rounded := float64(scaled + 1<<52)
	if math.Abs(scaled-(rounded-1<<52)) == 0.5 {
		// Rounding the product never moves it across a half, so the direction is uncertain only here.
		return appendSlow(dst, v)
	}
	n := math.Float64bits(rounded) & (1<<52 - 1)
	if v < 0 && n > 0 {
		dst = append(dst, '-')
	}

	whole, tenths, thousands := n/scale, n/1e6, n/1000
	switch { // degrees have up to three digits
	case whole < 10:
		dst = append(dst, '0'+byte(whole))
	case whole < 100:
		dst = append(dst, '0'+byte(threeDigits[whole]>>8), '0'+byte(threeDigits[whole]>>16))
	case whole < 1000:
		dst = append(dst, '0'+byte(threeDigits[whole]), '0'+byte(threeDigits[whole]>>8), '0'+byte(threeDigits[whole]>>16))
	default:
		dst = strconv.AppendUint(dst, whole, 10)
	}

	// The point and the seven decimals are one word, the first in its lowest byte. Its highest bytes that are 0 are trailing zeros.
	digits := (tenths-10*whole)<<8 | uint64(threeDigits[thousands-1000*tenths])<<16 | uint64(threeDigits[n-1000*thousands])<<40
	dst = binary.LittleEndian.AppendUint64(dst, digits|0x30303030_30303000|'.')
	return dst[:len(dst)-mathbits.LeadingZeros64(digits)/8]
}

// threeDigits holds the decimal digits of each index, the first in the lowest byte.
var threeDigits = func() (table [1000]uint32) {
	for n := range uint32(len(table)) {
		table[n] = n/100 | n/10%10<<8 | n%10<<16
	}
	return table
}()

func appendSlow(dst []byte, v float64) []byte {
	if math.Abs(v) >= 1e15 {
		return strconv.AppendFloat(dst, v, 'g', -1, 64)
	}
	start := len(dst)
	dst = strconv.AppendFloat(dst, v, 'f', Decimals, 64)
	dst = bytes.TrimRight(bytes.TrimRight(dst, "0"), ".")
	if string(dst[start:]) == "-0" {
		return append(dst[:start], '0')
	}
	return dst
}

// appendFull appends v with all its digits.
func appendFull(dst []byte, v float64) []byte {
	return strconv.AppendFloat(dst, v+0, 'f', -1, 64) // -0 + 0 is 0
}
