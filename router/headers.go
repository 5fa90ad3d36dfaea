package router

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
)

const headerTracestate = "tracestate"

// field is a header whose name and value may be parts of Route.text.
type field struct {
	// If name is "", the name is Route.text[nameFrom:nameTo].
	name             string
	nameFrom, nameTo int
	// If value is "", the value is Route.text[from:to].
	value    string
	from, to int
	// omitted is the length of a value that was not encoded, because it is longer than a header block. A later header may still replace it.
	omitted int
}

// size returns the bytes of f in a header block. If its value was omitted, that is a lower bound.
func (f *field) size() int {
	return len(f.name) + f.nameTo - f.nameFrom + len(": ") + len(f.value) + f.to - f.from + f.omitted + len("\r\n")
}

// header returns f as a Header, whose strings are parts of text if f does not have them.
func (f *field) header(text string) event.Header {
	h := event.Header{Name: f.name, Value: f.value}
	if h.Name == "" {
		h.Name = text[f.nameFrom:f.nameTo]
	}
	if h.Value == "" {
		h.Value = text[f.from:f.to]
	}
	return h
}

// ownHeaders adds the bridge's own headers in their fixed order, Nats-Msg-Id first.
func (r *Route) ownHeaders(ev *event.Event) {
	start := len(r.text)
	if !r.omit(event.HeaderMsgID, ev.Key) {
		if ev.Run == "" {
			r.text = append(append(r.text, r.table...), ev.Key...)
		} else {
			r.text = event.AppendMsgID(r.text, r.config.Source, r.config.Table.Name, ev.Key, ev.Run)
		}
		r.add(event.HeaderMsgID, start)
	}

	r.addValue(event.HeaderID, ev.ID)
	r.addValue(event.HeaderEventType, ev.EventType)
	r.addValue(event.HeaderAggregateType, ev.AggregateType)
	r.addValue(event.HeaderAggregateID, ev.AggregateID)
	if ev.Version != nil {
		r.addValue(event.HeaderVersion, ev.Version)
	}

	if !ev.CommittedAt.IsZero() {
		start = len(r.text)
		r.text = r.committed.append(r.text, ev.CommittedAt)
		r.add(event.HeaderCommittedAt, start)
	}
	if !ev.Position.IsZero() {
		start = len(r.text)
		r.text = append(r.text, r.source...)
		r.text = ev.Position.AppendText(r.text)
		r.add(event.HeaderPosition, start)
	}

	r.addConstant(event.HeaderLate, ev.Late)
	if r.marker {
		r.addValue(event.HeaderMarker, ev.EventType)
	} else if ev.PayloadNull {
		r.addConstant(event.HeaderNull, "1")
	}

	if ev.Traceparent != nil {
		r.addValue(event.HeaderTraceparent, ev.Traceparent)
	}
	if ev.Tracestate != nil {
		r.addValue(headerTracestate, ev.Tracestate)
	}

	if r.config.Table.Kind == event.KindFeature || r.config.Table.Changes {
		r.addConstant(event.HeaderContentType, "application/json")
	} else {
		r.addConstant(event.HeaderContentType, ev.ContentType)
	}
}

// mappedHeaders adds those of Table.Headers that have a value. Each replaces all others of its name, in any case.
func (r *Route) mappedHeaders(ev *event.Event) {
	for i := range r.config.Table.Headers {
		value := ev.HeaderValue(i)
		if value == nil {
			continue
		}
		name := r.config.Table.Headers[i].Name
		for _, standard := range [...]string{event.HeaderContentType, event.HeaderTraceparent, headerTracestate} {
			if strings.EqualFold(name, standard) {
				name = standard
			}
		}
		r.fields = slices.DeleteFunc(r.fields, func(f field) bool { return r.isNamed(f, name) })
		r.addValue(name, value)
	}
}

// isNamed reports whether f has this name, in any case.
func (r *Route) isNamed(f field, name string) bool {
	if f.name != "" {
		return strings.EqualFold(f.name, name)
	}
	return f.nameTo-f.nameFrom == len(name) && strings.EqualFold(string(r.text[f.nameFrom:f.nameTo]), name)
}

// add adds a header whose value is r.text from start to the end.
func (r *Route) add(name string, start int) {
	r.fields = append(r.fields, field{}) // filling it in place is faster than copying a literal
	f := &r.fields[len(r.fields)-1]
	f.name = name
	f.from, f.to = start, len(r.text)
}

// omit adds a header without its value if that is longer than a header block, and reports whether it has. Encoding can triple the size.
func (r *Route) omit(name string, value []byte) bool {
	if len(value) <= event.MaxHeaderBlock {
		return false
	}
	r.fields = append(r.fields, field{name: name, omitted: len(value)})
	return true
}

// checkHeaderBlock returns an error that names the longest header if all together are too long.
func (r *Route) checkHeaderBlock(ev *event.Event) error {
	size := len("NATS/1.0\r\n\r\n")
	for i := range r.fields {
		size += r.fields[i].size()
	}
	if size <= event.MaxHeaderBlock {
		return nil
	}
	longest := slices.MaxFunc(r.fields, func(a, b field) int { return a.size() - b.size() })
	name := longest.name + string(r.text[longest.nameFrom:longest.nameTo])
	return r.poison(ev, "", fmt.Sprintf("its headers have at least %d bytes, and the longest is %.100s: at most %d are allowed", size, name, event.MaxHeaderBlock))
}

func (r *Route) addValue(name string, value []byte) {
	if r.omit(name, value) {
		return
	}
	start := len(r.text)
	r.text = event.AppendHeaderValue(r.text, value)
	r.add(name, start)
}

// addConstant adds a header unless its value is empty.
func (r *Route) addConstant(name, value string) {
	if value != "" {
		r.fields = append(r.fields, field{name: name, value: value})
	}
}

// clock formats times. It remembers the text of the last second, which most rows share with the row before.
type clock struct {
	second int64
	// text is that second in RFC 3339, without a zone.
	text []byte
}

// append appends t as RFC 3339 in UTC with microseconds. The length is fixed, so times can be compared as text.
func (c *clock) append(dst []byte, t time.Time) []byte {
	if second := t.Unix(); second != c.second || c.text == nil {
		c.second = second
		c.text = bytes.TrimSuffix(t.UTC().AppendFormat(c.text[:0], time.RFC3339), []byte("Z"))
	}
	dst = append(append(dst, c.text...), ".000000Z"...)
	// The digits of the microseconds replace the zeros, from the right.
	for i, micros := len(dst)-2, t.Nanosecond()/1000; micros > 0; i, micros = i-1, micros/10 {
		dst[i] += byte(micros % 10)
	}
	return dst
}
