package router

import (
	"unicode"
	"unicode/utf8"
)

// emptyToken represents an empty value: a '%' that is not followed by an encoded byte.
const emptyToken = "%"

const hexDigits = "0123456789ABCDEF"

// AppendToken appends v to dst as exactly one subject token. Control characters, space, '.', '*', '>', '%', a leading
// '$' and bytes that are not UTF-8 are percent-encoded in upper-case hexadecimal. An empty value becomes "%". Different
// values have different tokens, and percent-decoding reverses the encoding.
func AppendToken(dst, v []byte) []byte {
	if len(v) == 0 {
		return append(dst, emptyToken...)
	}
	plain := 0 // v[plain:i] is still to be copied unchanged
	for i := 0; i < len(v); {
		size, keep := classify(v[i:], i == 0)
		if !keep {
			dst = append(dst, v[plain:i]...)
			for _, b := range v[i : i+size] {
				dst = append(dst, '%', hexDigits[b>>4], hexDigits[b&15])
			}
			plain = i + size
		}
		i += size
	}
	return append(dst, v[plain:]...)
}

// classify returns the length of v's first character, and whether a token may contain it unencoded.
func classify(v []byte, first bool) (size int, keep bool) {
	if b := v[0]; b < utf8.RuneSelf {
		switch {
		case b <= ' ', b == 0x7f, b == '.', b == '*', b == '>', b == '%':
			return 1, false
		}
		return 1, b != '$' || !first
	}
	r, size := utf8.DecodeRune(v)
	return size, !unicode.IsControl(r) && (r != utf8.RuneError || size > 1)
}
