package event

import (
	"bytes"
	"slices"
)

// fillTrace replaces Java properties in ev.Traceparent, as Debezium's tracingspancontext has them, with their traceparent and
// tracestate. Any other text stays as it is.
func (ev *Event) fillTrace() {
	text := ev.Traceparent
	if len(text) == 0 || text[0] == '0' { // the version of a traceparent
		return
	}
	parent := ev.property(text, "traceparent")
	if parent == nil && (text[0] != '#' || !bytes.HasSuffix(text, []byte("\n"))) { // without a span there is only the date
		return
	}
	ev.properties, ev.Traceparent = text, nil
	if len(parent) > 0 {
		ev.Traceparent, ev.Tracestate = parent, ev.property(text, "tracestate")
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
				if c = rest[i]; c == 't' {
					c = '\t'
				}
			}
			ev.buf = append(ev.buf, c)
		}
		value = slices.Clip(ev.buf[start:])
	}
	return value
}
