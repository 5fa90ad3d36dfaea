package pgjson

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"strconv"
	"unicode/utf8"

	"github.com/tidegate-cdc/tidegate/event"
)

// Append appends the JSON for text, which is the output of a value of the type in a session with the settings outboxsql.AsReplicated.
// The caller writes null for NULL: empty or nil text is the empty string.
//
// The result equals to_jsonb's as jsonb; spaces, the order of keys and the exponents of floats may differ. It is always valid JSON
// in UTF-8: text that is not of the type is written as a string.
//
// Of the casts to json that extensions add, only hstore's is known. So a PostGIS geometry is a string of hexadecimal EWKB.
func (t Type) Append(dst, text []byte) []byte {
	if out, ok := t.appendTyped(dst, text); ok {
		return out
	}
	return AppendString(dst, text)
}

// Size returns how many bytes Append appends. It needs memory in proportion to the text, although the JSON may be many times longer.
func (t Type) Size(text []byte) int {
	switch t.Kind {
	case Hstore, Array, Composite:
		s := scanner{rest: text, measures: true}
		if out, ok := s.appendNested(nil, t); ok {
			return len(out) + s.omitted
		}
	default:
		if out, ok := t.appendTyped(nil, text); ok {
			return len(out)
		}
	}
	text = validUTF8(text)
	size := len(`""`) + len(text)
	for _, c := range text {
		if c == '"' || c == '\\' || c == '\n' {
			size++
		} else if c < ' ' {
			size += len(`\u0000`) - 1
		}
	}
	return size
}

// appendTyped returns false for text that is to be written as a string.
// The returned slice then means nothing, and the caller goes on with its own dst.
func (t Type) appendTyped(dst, text []byte) ([]byte, bool) {
	switch t.Kind {
	case Number: // NaN and the infinities are strings
		digits := bytes.TrimPrefix(text, []byte("-"))
		return append(dst, text...), len(digits) > 0 && digits[0]-'0' <= 9 && json.Valid(text)
	case Bool:
		return strconv.AppendBool(dst, string(text) == "t"), string(text) == "t" || string(text) == "f"
	case Timestamp:
		return appendTimestamp(dst, text)
	case JSON:
		if text = validUTF8(text); !event.IsJSON(text) {
			return nil, false
		}
		return appendCompact(dst, text), true
	case Hstore, Array, Composite:
		s := scanner{rest: text}
		return s.appendNested(dst, t)
	default:
		return nil, false
	}
}

// appendCompact appends valid JSON without the white space between its tokens. json.Compact would refuse deep nesting.
func appendCompact(dst, doc []byte) []byte {
	from, quoted := 0, false
	for i := 0; i < len(doc); i++ {
		switch c := doc[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case c <= ' ' && !quoted:
			dst, from = append(dst, doc[from:i]...), i+1
		}
	}
	return append(dst, doc[from:]...)
}

// appendTimestamp writes "0044-03-15 12:00:00+00 BC" as "0044-03-15T12:00:00+00:00 BC". Zone and era are optional.
// It returns false for a text without a time, such as infinity. Only the zone +00 is completed, because the session is in UTC.
func appendTimestamp(dst, text []byte) ([]byte, bool) {
	text, bc := bytes.CutSuffix(text, []byte(" BC"))
	date, clock, ok := bytes.Cut(text, []byte(" "))
	dst = appendEscaped(append(appendEscaped(append(dst, '"'), date), 'T'), clock)
	if bytes.HasSuffix(clock, []byte("+00")) {
		dst = append(dst, ":00"...)
	}
	if bc {
		dst = append(dst, " BC"...)
	}
	return append(dst, '"'), ok
}

func validUTF8(text []byte) []byte {
	if utf8.Valid(text) {
		return text
	}
	return bytes.ToValidUTF8(text, []byte("\uFFFD"))
}

// AppendString appends text as a JSON string. Bytes that are not UTF-8 become U+FFFD.
// It writes a tab as \u0009, and package router as \t. Both stay, because the bytes of a body are public.
func AppendString(dst, text []byte) []byte {
	return append(appendEscaped(append(dst, '"'), text), '"')
}

// appendEscaped is AppendString without the quotes. Type.Size repeats the lengths of its escapes, so change both together.
func appendEscaped(dst, text []byte) []byte {
	const hex = "0123456789abcdef"
	text = validUTF8(text)
	start := 0
	for i := 0; i < len(text); i++ {
		for len(text)-i > 8 && isPlain(binary.LittleEndian.Uint64(text[i:])) {
			i += 8
		}
		c := text[i]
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
	return append(dst, text[start:]...)
}

// isPlain reports whether none of eight bytes needs an escape. Subtracting n from a byte below n sets its highest bit.
// The first term finds bytes below a space. In the other two, XOR turns a quote or a backslash into 0, which is below 1.
// &^word leaves out the bytes above ASCII, whose highest bit was set before.
func isPlain(word uint64) bool {
	const each = 0x01010101_01010101
	return ((word-' '*each)|((word^'"'*each)-each)|((word^'\\'*each)-each))&^word&(0x80*each) == 0
}
