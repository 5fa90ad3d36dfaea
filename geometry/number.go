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
	n := int64(scaled)
	rest := scaled - float64(n)
	if rest == 0.5 {
		// Rounding the product never moves it across a half, so the direction is uncertain only here.
		return appendSlow(dst, v)
	}
	n += int64(rest * 2) // rounds up without a branch, which no processor could predict
	if v < 0 && n > 0 {
		dst = append(dst, '-')
	}
	return appendFixed(dst, uint64(n))
}

// appendFixed appends n / 10^7.
func appendFixed(dst []byte, n uint64) []byte {
	switch whole := uint32(n / scale); { // degrees have up to three digits
	case whole < 10:
		dst = append(dst, '0'+byte(whole))
	case whole < 100:
		dst = append(dst, '0'+byte(whole/10), '0'+byte(whole%10))
	case whole < 1000:
		dst = append(dst, '0'+byte(whole/100), '0'+byte(whole/10%10), '0'+byte(whole%10))
	default:
		dst = strconv.AppendUint(dst, uint64(whole), 10)
	}
	frac := uint32(n % scale)
	if frac == 0 {
		return dst
	}
	// The eight digits of 0xxxxxxx are computed side by side in one word, the first in its lowest byte: halves, then pairs, then digits.
	halves := uint64(frac/10000) | uint64(frac%10000)<<32
	high := halves * 10486 >> 20 & 0x7f_0000_007f
	pairs := high | (halves-100*high)<<16
	high = pairs * 103 >> 10 & 0xf_000f_000f_000f
	digits := high | (pairs-10*high)<<8
	dst = binary.LittleEndian.AppendUint64(dst, digits|0x30303030_30303000|'.')
	return dst[:len(dst)-mathbits.LeadingZeros64(digits)/8]
}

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
