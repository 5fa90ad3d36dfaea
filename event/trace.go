package event

import (
	"bytes"
	"slices"
)

// fillTrace replaces Java properties in ev.Traceparent, as Debezium's tracingspancontext has them, with their traceparent and
// tracestate. Any other text stays as it is.
func (ev *Event) fillTrace() {
	text := ev.Traceparent
	// A plain traceparent begins with its version, 00.
	if len(text) == 0 || text[0] == '0' {
		return
	}
	parent := ev.property(text, "traceparent")
	// Properties that were written without a span have no traceparent, only a comment line with the date.
	if parent == nil && (text[0] != '#' || !bytes.HasSuffix(text, []byte("\n"))) {
		return
	}
	ev.properties = text
	ev.Traceparent = nil
	if len(parent) > 0 {
		ev.Traceparent = parent
		ev.Tracestate = ev.property(text, "tracestate")
	}
}

// property returns the last value of a key in what java.util.Properties.store has written, or nil. Trace context is printable
// ASCII and tabs, so other escapes do not occur.
func (ev *Event) property(text []byte, key string) (value []byte) {
	for line := range bytes.Lines(text) {
		name, rest, ok := bytes.Cut(line, []byte("="))
		if !ok || string(bytes.TrimSpace(name)) != key {
			continue
		}
		rest = bytes.TrimLeft(bytes.TrimRight(rest, "\r\n"), " \t")
		start := len(ev.buf)
		for i := 0; i < len(rest); i++ {
			c := rest[i]
			if c == '\\' && i+1 < len(rest) {
				i++
				c = rest[i]
				if c == 't' {
					c = '\t'
				}
			}
			ev.buf = append(ev.buf, c)
		}
		value = slices.Clip(ev.buf[start:])
	}
	return value
}
