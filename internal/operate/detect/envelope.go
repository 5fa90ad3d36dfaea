package detect

import (
	"cmp"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

// Folded names of the members of a payload, the most specific first.
const (
	topicMembers = "topic topicname destinationtopic kafkatopic natssubject routingkey queuename"
	// vagueTopicMembers are also members of ordinary events, such as mails and shipments.
	vagueTopicMembers = "subject destination channel queue exchange stream"
	typeMembers       = "eventtype eventname messagetype type event"
	bodyMembers       = "body payload data value message event content"
	headersMembers    = "headers header metadata meta attributes properties"
	keyMembers        = "partitionkey orderingkey messagekey key aggregateid messagegroupid"
	// transportMembers say nothing about the business, so they do not make an envelope an ordinary event.
	transportMembers = "id uuid messageid eventid idempotencykey type eventtype eventname messagetype aggregatetype version timestamp time createdat " +
		"occurredat source producer service partition priority ttl contenttype traceparent " + contextNames + " " + vagueTopicMembers
)

// envelope names the members of a payload that wraps the message.
type envelope struct {
	topic, body, headers, key string
	others                    []string
}

// envelope returns the envelope that all objects are. ok is false if they may be ordinary events. Names alone do not decide: an
// event can have a topic and a body too, but then its body is a plain text, or it has members of its business beside them.
// Even if ok is false, e has the members that were found, which possibleBody uses.
func (all objects) envelope() (e envelope, ok bool) {
	e = envelope{
		topic:   all.find(topicMembers+" "+vagueTopicMembers, isTopic),
		body:    all.body(),
		headers: all.find(headersMembers, mayBeHeaders),
		key:     all.find(keyMembers, mayBeKey),
	}
	if e.topic == "" || e.body == "" {
		return e, false
	}
	e.others = without(all.names(), e.topic, e.body, e.headers, e.key)
	if !every(e.others, isHeaderName) { // unwrapping would lose them
		return e, false
	}

	structured := all.have(e.body, isContainer) || all.have(e.body, isEncodedContainer)
	hasHeaders := among(all.names(), "headers") != nil
	onlyTransport := every(e.others, isTransport)
	switch {
	case isAmong(e.topic, vagueTopicMembers): // {subject, data} may as well be a CloudEvent or a mail
		withHeaders := hasHeaders && onlyTransport
		return e, structured && (len(e.others) == 0 || withHeaders)
	case structured: // {topic, body: {...}}
		return e, onlyTransport || hasHeaders
	default: // {topic, body: "text"} may as well be a post in a forum
		return e, onlyTransport && (hasHeaders || e.key != "")
	}
}

// isTransport reports whether a member's name says nothing about the business.
func isTransport(name string) bool {
	return isAmong(name, transportMembers+" "+headersMembers+" "+keyMembers) || bodyName.MatchString(fold(name))
}

// body returns the member that holds the message, or "". Beside an object, a member such as event is only its name.
func (all objects) body() string {
	return cmp.Or(all.find(bodyMembers, isContainer), all.find(bodyMembers, isEncodedContainer), all.find(bodyMembers, isPresent))
}

// inside is for a table without a column for the topic. It looks into the payload: it unwraps an envelope, or takes a topic
// or an event type.
func (g *guess) inside() {
	mayHoldJSON := g.payload.isDocument() && g.payload.Type != "xml"
	if g.topic != nil || g.Framework != "" || !mayHoldJSON {
		return
	}
	all := parseObjects(g.sample(g.payload, documentRows))
	if e, ok := all.envelope(); ok {
		g.unwrap(all, e)
		return
	}

	if body := all.possibleBody(); body != "" {
		g.note("Column " + g.payload.Name + " is published whole, because its rows are not clearly envelopes. For " + body +
			" alone, set columns.payload: " + config.InlineYAML(g.payload.member(body, "")) + ".")
	}
	if g.eventType != nil {
		return
	}

	if name := all.find(topicMembers, isTopic); name != "" {
		g.routeByMember(name)
	} else if name := all.find(typeMembers, isTopic); name != "" {
		g.propose("columns.event_type", g.payload.member(name, anyEvent))
	}
	g.noteNoRowSampled()
}

// possibleBody returns the member with the body of the first object that looks like an envelope by itself, or "".
func (all objects) possibleBody() string {
	for _, one := range all {
		e, ok := objects{one}.envelope()
		hasTopicAndBody := e.body != "" && isAmong(e.topic, topicMembers)
		if ok || hasTopicAndBody {
			return e.body
		}
	}
	return ""
}

// unwrap maps the members of an envelope. Those that no part of the message takes become headers.
func (g *guess) unwrap(all objects, e envelope) {
	unwrapBody(&g.Find, g.payload, all, e)
	g.routeByMember(e.topic)

	rest := e.others
	if e.headers != "" && g.headers == nil {
		g.Keys["columns.headers"] = g.payload.member(e.headers, "")
	} else {
		rest = append(rest, e.headers)
	}
	hasKey := g.aggregateID != nil || g.Keys["columns.aggregate_id"] != nil
	if e.key != "" && !hasKey {
		g.Keys["columns.aggregate_id"] = g.payload.member(e.key, anyAggregate)
	} else {
		rest = append(rest, e.key)
	}

	for _, name := range rest {
		switch {
		case fold(name) == "contenttype":
			g.extra["Content-Type"] = g.payload.member(name, "")
		case isHeaderName(name):
			g.extra[name] = g.payload.member(name, "")
		}
	}
}

// unwrapBody maps the body of an envelope, and says so.
func unwrapBody(f *Find, payload *column, all objects, e envelope) {
	body := payload.member(e.body, "")
	text := "Column " + payload.Name + " holds envelopes: only " + e.body + " is published as the body"
	switch {
	case all.have(e.body, isEncodedContainer): // Go encodes bytes so
		body.Decode = "base64"
		text += ", decoded from base64"
	case all.have(e.body, isBase64): // many plain words are valid base64 too
		text += " (if it is base64, add decode: base64 to columns.payload)"
	}

	f.Keys["columns.payload"] = body
	f.note(text + ", and " + e.topic + " is the topic. For the whole envelope, set columns.payload: " + payload.Name + ".")
}

// forwarder unwraps the envelopes of Watermill's forwarder, if the table is one of its.
func (g *guess) forwarder() {
	if !isForwarder(g.t, g.sample, g.payload) {
		g.noteNoRowSampled()
		return
	}

	g.headers = nil // the forwarder drops the envelope's own metadata
	g.Keys["columns.payload"] = field{Column: g.payload.Name, Path: "payload", Decode: "base64"}
	g.Keys["columns.headers"] = g.payload.member("metadata", "")
	g.extra["_watermill_message_uuid"] = g.payload.member("uuid", "") // the row's uuid is that of the envelope
	g.note("Column " + g.payload.Name + " holds the envelopes of Watermill's forwarder: the body is decoded from base64, " +
		"the metadata become headers, and destination_topic is the topic.")
	g.routeByMember("destination_topic")
}

// isForwarder reports whether a table of Watermill holds the envelopes of its forwarder.
func isForwarder(r *relation, sample sampler, payload *column) bool {
	values := sample(payload, documentRows)
	if len(values) == 0 { // the table is named after its topic, which is forwarder_topic by default
		return strings.Contains(fold(r.bareName()), "forwarder")
	}
	return most(values, func(v string) bool {
		one := parseObjects([]string{v})
		_, hasPayload := one[0]["payload"]
		return hasPayload && one.have("destination_topic", isPresent) && one.have("uuid", isPresent)
	})
}

// noteNoRowSampled says so if there is no row that could show an envelope.
func (g *guess) noteNoRowSampled() {
	if !seesNoRow(g.sample, g.id) {
		return
	}
	why, when := "the table is empty", "it has a row"
	if g.t.readErr != nil {
		why, when = "no row could be read", "one can"
	}
	g.note("No column gives a topic or an event type, and " + why + ". If " + g.payload.Name + " holds envelopes with a topic and a body, " +
		"the subject and the body will be wrong. Delete the file and run init again when " + when + ".")
}
