package router

import (
	"fmt"
	"mime"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
)

// cloudEvents holds what the CloudEvents attributes of an outbox's messages share.
type cloudEvents struct {
	source []byte
	// contentType is the last Content-Type that was seen, and mediaType is its datacontenttype.
	contentType, mediaType string
}

func newCloudEvents(source, table string) *cloudEvents {
	return &cloudEvents{source: appendSegment(appendSegment(nil, source), table)}
}

// appendSegment appends a slash, and s as a segment of a URI's path.
func appendSegment(dst []byte, s string) []byte {
	dst = append(dst, '/')
	for _, b := range []byte(s) {
		lower := b | 0x20
		isLetter := lower >= 'a' && lower <= 'z'
		if isLetter || strings.IndexByte("0123456789-._~", b) >= 0 {
			dst = append(dst, b)
		} else {
			dst = fmt.Appendf(dst, "%%%02X", b)
		}
	}
	return dst
}

// mediaTypeOf returns contentType without spaces between its parameters, or "" if it is no media type. Spaces would be
// percent-encoded, and the Go SDK does not decode them.
func (c *cloudEvents) mediaTypeOf(contentType string) string {
	if contentType != c.contentType {
		c.contentType = contentType
		c.mediaType = ""
		if name, parameters, err := mime.ParseMediaType(contentType); err == nil && strings.Contains(name, "/") {
			c.mediaType = strings.ReplaceAll(mime.FormatMediaType(name, parameters), "; ", ";")
		}
		if _, _, err := mime.ParseMediaType(string(event.AppendAttribute(nil, []byte(c.mediaType)))); err != nil {
			c.mediaType, _, _ = strings.Cut(c.mediaType, ";") // a parameter needs its quotes
		}
	}
	return c.mediaType
}

// cloudHeaders adds the attributes of binary mode, after all other headers. Source: NATS Protocol Binding for CloudEvents 1.0,
// section 3.1.
func (r *Route) cloudHeaders(ev *event.Event) {
	mediaType := r.cloud.mediaTypeOf(r.valueOf(event.HeaderContentType))
	if strings.HasPrefix(mediaType, "application/cloudevents") { // the body is an event in structured mode
		return
	}
	r.addConstant("ce-specversion", "1.0")
	msgID := &r.fields[0]
	r.addAttribute(event.HeaderCloudEventsID, r.text[msgID.from:msgID.to])
	r.addAttribute("ce-source", r.cloud.source)
	if len(ev.EventType) > 0 {
		r.addAttribute("ce-type", ev.EventType)
	} else {
		r.addConstant("ce-type", "event")
	}
	r.addAttribute("ce-subject", ev.AggregateID)
	at := ev.CreatedAt
	if at.IsZero() {
		at = ev.CommittedAt
	}
	if year := at.UTC().Year(); !at.IsZero() && year >= 0 && year <= 9999 { // the years of RFC 3339
		start := len(r.text)
		r.text = r.created.append(r.text, at)
		r.add("ce-time", start)
	}
	r.addAttribute("ce-datacontenttype", []byte(mediaType))
	r.addAttribute("ce-partitionkey", ev.AggregateID)
	r.addAttribute("ce-traceparent", []byte(r.valueOf(event.HeaderTraceparent)))
	r.addAttribute("ce-tracestate", []byte(r.valueOf(headerTracestate)))
}

// addAttribute adds an attribute unless its value is empty.
func (r *Route) addAttribute(name string, value []byte) {
	if len(value) > 0 && !r.omit(name, value) {
		start := len(r.text)
		r.text = event.AppendAttribute(r.text, value)
		r.add(name, start)
	}
}

// valueOf returns the decoded value of a header that was added, "" if there is none.
func (r *Route) valueOf(name string) string {
	for _, f := range r.fields {
		if r.isNamed(f, name) {
			value, _ := event.DecodeHeaderValue(f.value + string(r.text[f.from:f.to]))
			return value
		}
	}
	return ""
}
