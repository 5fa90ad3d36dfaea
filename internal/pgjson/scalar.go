package pgjson

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
)

// Append appends the JSON for text, which is the output of a value of the type in a session with the settings table.AsReplicated.
// The caller writes null for NULL: empty or nil text is the empty string.
//
// The result equals to_jsonb's as jsonb; spaces, the order of keys and the exponents of floats may differ. It is always valid JSON
// in UTF-8: text that is not of the type is written as a string.
func (t Type) Append(dst, text []byte) []byte {
	switch t.Kind {
	case Number:
		if isNumber(text) { // NaN and the infinities are strings
			return append(dst, text...)
		}
	case Bool:
		switch string(text) {
		case "t":
			return append(dst, "true"...)
		case "f":
			return append(dst, "false"...)
		}
	case JSON:
		if utf8.Valid(text) && json.Valid(text) {
			return append(dst, text...)
		}
	}
	return AppendString(dst, text)
}

func isNumber(text []byte) bool {
	digits := bytes.TrimPrefix(text, []byte("-"))
	return len(digits) > 0 && digits[0]-'0' <= 9 && json.Valid(text)
}

// AppendString appends text as a JSON string. Bytes that are not UTF-8 become U+FFFD.
func AppendString(dst, text []byte) []byte {
	const hex = "0123456789abcdef"
	if !utf8.Valid(text) {
		text = bytes.ToValidUTF8(text, []byte("\uFFFD"))
	}
	dst = append(dst, '"')
	start := 0
	for i, c := range text {
		if c >= ' ' && c != '"' && c != '\\' {
			continue
		}
		dst, start = append(dst, text[start:i]...), i+1
		switch c {
		case '"', '\\':
			dst = append(dst, '\\', c)
		case '\n':
			dst = append(dst, '\\', 'n')
		default:
			dst = append(dst, '\\', 'u', '0', '0', hex[c>>4], hex[c&15])
		}
	}
	return append(append(dst, text[start:]...), '"')
}
