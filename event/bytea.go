package event

import (
	"bytes"
	"encoding/hex"
)

// PostgreSQL sends a bytea as text in one of two formats, "hex" or "escape", depending on bytea_output. See "Binary
// Data Types" in its documentation. The formats cannot be confused, because "escape" doubles every backslash.
const hexPrefix = `\x`

// byteaLen returns an upper bound for the number of bytes that appendBytea appends.
func byteaLen(text []byte) int {
	if bytes.HasPrefix(text, []byte(hexPrefix)) {
		return hex.DecodedLen(len(text) - len(hexPrefix))
	}
	return len(text)
}

// appendBytea appends the bytes that text represents.
func appendBytea(dst, text []byte) (out []byte, ok bool) {
	digits, isHex := bytes.CutPrefix(text, []byte(hexPrefix))
	if !isHex {
		return appendEscapedBytea(dst, text)
	}
	dst, err := hex.AppendDecode(dst, digits)
	return dst, err == nil
}

// appendEscapedBytea decodes the "escape" format. A backslash is doubled, and a byte that is not printable ASCII is
// written as a backslash and three octal digits.
func appendEscapedBytea(dst, text []byte) (out []byte, ok bool) {
	for len(text) > 0 {
		plain := bytes.IndexByte(text, '\\')
		if plain < 0 {
			return append(dst, text...), true
		}
		dst = append(dst, text[:plain]...)
		text = text[plain+1:]
		switch {
		case len(text) >= 1 && text[0] == '\\':
			dst = append(dst, '\\')
			text = text[1:]
		case len(text) >= 3 && isOctalByte(text[0], text[1], text[2]):
			dst = append(dst, (text[0]-'0')<<6|(text[1]-'0')<<3|(text[2]-'0'))
			text = text[3:]
		default:
			return dst, false
		}
	}
	return dst, true
}

// isOctalByte reports whether three digits are an octal number from 000 to 377.
func isOctalByte(high, middle, low byte) bool {
	return isOctal(high, '3') && isOctal(middle, '7') && isOctal(low, '7')
}

func isOctal(b, greatest byte) bool { return b >= '0' && b <= greatest }
