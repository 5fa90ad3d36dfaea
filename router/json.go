package router

import "unicode/utf8"

// appendScalar appends a database value as JSON: NULL as null, an integer as a number with all its digits, and anything
// else as a string.
func appendScalar(dst, v []byte) []byte {
	switch {
	case v == nil:
		return append(dst, "null"...)
	case isInteger(v):
		return append(dst, v...)
	default:
		return appendString(dst, v)
	}
}

// isInteger reports whether v is an integer in a notation that PostgreSQL and JSON share.
func isInteger(v []byte) bool {
	if len(v) > 1 && v[0] == '-' {
		v = v[1:]
		if v[0] == '0' {
			return false
		}
	}
	for _, b := range v {
		if b < '0' || b > '9' {
			return false
		}
	}
	if len(v) > 1 {
		return v[0] != '0' // JSON allows no leading zero.
	}
	return len(v) == 1
}

// appendString appends v as a JSON string. Bytes that are not UTF-8 become U+FFFD, because JSON cannot represent them.
//
// pgjson.AppendString cannot replace it: that writes a tab as \u0009 and not as \t, and the bytes of both kinds of body are public.
func appendString(dst, v []byte) []byte {
	dst = append(dst, '"')
	plain := 0 // v[plain:i] is still to be copied unchanged
	for i := 0; i < len(v); {
		size, escape := 1, ""
		switch b := v[i]; {
		case b == '"':
			escape = `\"`
		case b == '\\':
			escape = `\\`
		case b < ' ':
			escape = controls[b]
		case b >= utf8.RuneSelf:
			var r rune
			r, size = utf8.DecodeRune(v[i:])
			if r == utf8.RuneError && size == 1 {
				escape = `\ufffd`
			}
		}
		if escape != "" {
			dst = append(append(dst, v[plain:i]...), escape...)
			plain = i + size
		}
		i += size
	}
	return append(append(dst, v[plain:]...), '"')
}

// controls holds the JSON escapes of the control characters, in the short form if JSON has one.
var controls = [' ']string{
	`\u0000`, `\u0001`, `\u0002`, `\u0003`, `\u0004`, `\u0005`, `\u0006`, `\u0007`,
	`\b`, `\t`, `\n`, `\u000b`, `\f`, `\r`, `\u000e`, `\u000f`,
	`\u0010`, `\u0011`, `\u0012`, `\u0013`, `\u0014`, `\u0015`, `\u0016`, `\u0017`,
	`\u0018`, `\u0019`, `\u001a`, `\u001b`, `\u001c`, `\u001d`, `\u001e`, `\u001f`,
}
