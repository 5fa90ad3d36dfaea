package router

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
)

// reserved holds the prefixes of header names that a row must not use: they control the server, or are the bridge's own.
var reserved = []string{"nats-", "tidegate-"}

// cloudPrefix begins the headers of CloudEvents. They are the bridge's own only if the outbox has that format.
const cloudPrefix = "ce-"

// rowHeaders adds the row's own headers, a JSON object, in their order. A value that is no string is JSON text. Null and credentials are
// left out. A row may override traceparent, tracestate and Content-Type. Empty text, null and [] mean no headers. The text is validated first,
// so the parsing needs no checks of bounds.
func (r *Route) rowHeaders(ev *event.Event) error {
	rest := skipSpace(ev.Headers)
	if len(rest) == 0 || string(bytes.TrimRight(rest, " \t\r\n")) == "null" {
		return nil
	}
	if len(rest) > event.MaxHeaderBlock {
		return r.badHeaders(ev, "longer than %d bytes", event.MaxHeaderBlock)
	}
	// PHP encodes an empty map as an empty array.
	if rest[0] == '[' && event.IsJSON(rest) && skipSpace(rest[1:])[0] == ']' {
		return nil
	}
	if rest[0] != '{' || !event.IsJSON(rest) {
		return r.badHeaders(ev, "not a JSON object")
	}

	own := len(r.fields)
	for rest = skipSpace(rest[1:]); rest[0] != '}'; rest = skipSpace(rest) {
		if rest[0] == ',' {
			rest = skipSpace(rest[1:])
		}
		var name, value []byte
		name, rest = quoted(rest)
		rest = skipSpace(skipSpace(rest)[1:]) // skips the colon
		if rest[0] == '"' {
			value, rest = quoted(rest)
		} else {
			value, rest = unquoted(rest)
			if string(value) == "null" {
				continue
			}
		}
		if err := r.addRowHeader(ev, own, name, value); err != nil {
			return err
		}
	}
	return r.checkRepeated(ev, r.fields[own:])
}

// addRowHeader adds one of the row's headers. r.fields[:own] are those of the bridge. If one of them has the name, in any case, it gets the
// value, and keeps its place and spelling. checkRepeated does not see such a header, so its last value counts.
func (r *Route) addRowHeader(ev *event.Event, own int, name, value []byte) error {
	if event.IsCredential(string(name)) {
		return nil
	}
	if bytes.IndexByte(name, '\\') >= 0 { // Symfony names headers after PHP classes
		name = bytes.ReplaceAll(name, []byte(`\`), []byte("%5C"))
	}
	if err := r.checkName(name); err != nil {
		return r.badHeaders(ev, "%v", err)
	}
	f := field{nameFrom: len(r.text)}
	r.text = append(r.text, name...)
	f.nameTo, f.from = len(r.text), len(r.text)
	r.text = event.AppendHeaderValue(r.text, value)
	f.to = len(r.text)
	for i, earlier := range r.fields[:own] {
		if len(earlier.name) == len(name) && strings.EqualFold(earlier.name, string(name)) {
			r.fields[i] = field{name: earlier.name, from: f.from, to: f.to}
			return nil
		}
	}
	r.fields = append(r.fields, f)
	return nil
}

// checkRepeated returns an error if two of the row's own headers have the same name. Names that differ in case are different here.
func (r *Route) checkRepeated(ev *event.Event, fields []field) error {
	if len(fields) < 2 {
		return nil
	}
	r.names = r.names[:0]
	for _, f := range fields {
		r.names = append(r.names, r.text[f.nameFrom:f.nameTo])
	}
	slices.SortFunc(r.names, bytes.Compare)
	for i, name := range r.names[1:] {
		if bytes.Equal(r.names[i], name) {
			return r.badHeaders(ev, "%.100q occurs twice", name)
		}
	}
	return nil
}

func (r *Route) badHeaders(ev *event.Event, format string, args ...any) error {
	t := r.config.Table
	return r.poison(ev, cmp.Or(t.Fields["headers"].Column, t.Columns.Headers, "headers"), fmt.Sprintf(format, args...))
}

// checkName returns an error if the name of a header is invalid or reserved.
func (r *Route) checkName(name []byte) error {
	if !isToken(name) {
		return fmt.Errorf("%.100q is not a valid header name", name)
	}
	for _, prefix := range reserved {
		if hasPrefix(name, prefix) {
			return fmt.Errorf("%.100q is not allowed: names that begin with Nats- or Tidegate- are reserved", name)
		}
	}
	if r.config.Format == "cloudevents" && hasPrefix(name, cloudPrefix) {
		return fmt.Errorf("%.100q is not allowed with format: cloudevents, which sets the ce- headers: remove the header or the format", name)
	}
	return nil
}

// hasPrefix reports whether name begins with prefix, in any case.
func hasPrefix(name []byte, prefix string) bool {
	return len(name) >= len(prefix) && strings.EqualFold(string(name[:len(prefix)]), prefix)
}

// isToken reports whether name is a valid header name. Source: RFC 9110, section 5.6.2.
func isToken(name []byte) bool {
	for _, b := range name {
		if b <= ' ' || b >= 0x7f || strings.IndexByte(`"(),/:;<=>?@[\]{}`, b) >= 0 {
			return false
		}
	}
	return len(name) > 0
}

// skipSpace returns b without leading white space.
func skipSpace(b []byte) []byte {
	for len(b) > 0 && (b[0] == ' ' || b[0] == '\t' || b[0] == '\r' || b[0] == '\n') {
		b = b[1:]
	}
	return b
}

// quoted parses the string at the start of valid JSON. It returns the string's value and the rest of b.
func quoted(b []byte) (value, rest []byte) {
	end := 1
	escaped := false
	for ; b[end] != '"'; end++ {
		if b[end] == '\\' {
			escaped = true
			end++
		}
	}
	if !escaped {
		return b[1:end], b[end+1:]
	}
	var s string
	if json.Unmarshal(b[:end+1], &s) != nil {
		return nil, b[end+1:] // impossible in valid JSON
	}
	return []byte(s), b[end+1:]
}

// unquoted returns the text of the value at the start of b, and the rest. b is the end of a valid JSON object.
func unquoted(b []byte) (value, rest []byte) {
	rest = b
	depth := 0
	for depth > 0 || (rest[0] != ',' && rest[0] != '}') {
		switch rest[0] {
		case '"':
			_, rest = quoted(rest)
			continue
		case '{', '[':
			depth++
		case '}', ']':
			depth--
		}
		rest = rest[1:]
	}
	return bytes.TrimSpace(b[:len(b)-len(rest)]), rest
}
