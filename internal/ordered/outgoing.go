package ordered

import (
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
)

// outgoing holds the one nats.Msg through which every row is sent. Messages of one outbox have the same headers in the same
// order, so that usually only the values change and the header map is reused.
type outgoing struct {
	msg nats.Msg
	// names lists the headers in the map, in the order of values.
	names  []string
	values [][]string
}

// fill returns m as a nats.Msg, which is valid until the next call of fill.
func (o *outgoing) fill(m *event.Message, reply string) *nats.Msg {
	o.msg.Subject = m.Subject
	o.msg.Reply = reply
	o.msg.Data = m.Body
	if !o.hasSameNames(m.Headers) {
		o.buildHeader(m.Headers)
	}
	for i := range o.names {
		o.values[i][0] = m.Headers[i].Value
	}
	return &o.msg
}

func (o *outgoing) hasSameNames(headers []event.Header) bool {
	if len(headers) != len(o.names) {
		return false
	}
	for i := range headers {
		if headers[i].Name != o.names[i] {
			return false
		}
	}
	return true
}

// buildHeader builds the map for these headers. If a name occurs twice, which is rare, the map also gets the values, and the next
// message needs a new one.
func (o *outgoing) buildHeader(headers []event.Header) {
	o.msg.Header = make(nats.Header, len(headers))
	o.names = o.names[:0]
	for len(o.values) < len(headers) {
		o.values = append(o.values, make([]string, 1))
	}
	for i, h := range headers {
		o.names = append(o.names, h.Name)
		o.msg.Header[h.Name] = o.values[i]
	}
	if len(o.msg.Header) == len(headers) {
		return
	}
	clear(o.msg.Header)
	o.names = o.names[:0]
	for _, h := range headers {
		o.msg.Header[h.Name] = append(o.msg.Header[h.Name], h.Value)
	}
}
