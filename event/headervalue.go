package event

import "strings"

// AppendHeaderValue appends v to dst, encoded as a header value: control bytes, '%', and a space at the start or end
// are percent-encoded in upper-case hexadecimal. DecodeHeaderValue reverses this.
func AppendHeaderValue(dst []byte, v []byte) []byte { return appendEscaped(dst, v, 0, 0) }

// DecodeHeaderValue reverses AppendHeaderValue. ok is false if a '%' is not followed by two hexadecimal digits.
func DecodeHeaderValue(s string) (v string, ok bool) {
	next := strings.IndexByte(s, '%')
	if next < 0 {
		return s, true
	}
	out := make([]byte, 0, len(s))
	for next >= 0 {
		out = append(out, s[:next]...)
		s = s[next:]
		if len(s) < 3 || unhex(s[1]) > 15 || unhex(s[2]) > 15 {
			return "", false
		}
		out = append(out, unhex(s[1])<<4|unhex(s[2]))
		s = s[3:]
		next = strings.IndexByte(s, '%')
	}
	return string(append(out, s...)), true
}

// usual holds the bytes of which most values consist. None is ever a separator.
var usual = func() (set [256]bool) {
	for _, b := range []byte("0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ-_") {
		set[b] = true
	}
	return set
}()

// appendEscaped appends v. It percent-encodes the bytes that a header must not contain, and both separators. 0 means no
// separator.
func appendEscaped[T string | []byte](dst []byte, v T, separator, another byte) []byte {
	plain := 0 // v[plain:i] is still to be copied unchanged
	for i := range len(v) {
		if usual[v[i]] {
			continue
		}
		separates := v[i] == separator || v[i] == another
		if !separates && !mustEscape(v[i], i == 0 || i == len(v)-1) {
			continue
		}
		const digits = "0123456789ABCDEF"
		dst = append(dst, v[plain:i]...)
		dst = append(dst, '%', digits[v[i]>>4], digits[v[i]&15])
		plain = i + 1
	}
	return append(dst, v[plain:]...)
}

// countEscaped returns how many bytes of v appendEscaped encodes.
func countEscaped(v []byte, separator, another byte) (n int) {
	for i, b := range v {
		if b == separator || b == another || mustEscape(b, i == 0 || i == len(v)-1) {
			n++
		}
	}
	return n
}

// mustEscape reports whether a header value cannot hold b as it is. edge is set for the value's first and last byte.
func mustEscape(b byte, edge bool) bool {
	switch {
	case b > '%' && b < 0x7f:
		return false
	case b < ' ', b == '%', b == 0x7f:
		return true
	}
	return edge && b == ' '
}

// unhex returns the value of a hexadecimal digit, or more than 15 for any other byte.
func unhex(b byte) byte {
	switch {
	case b >= '0' && b <= '9':
		return b - '0'
	case b >= 'A' && b <= 'F':
		return b - 'A' + 10
	case b >= 'a' && b <= 'f':
		return b - 'a' + 10
	}
	return 0xff
}
