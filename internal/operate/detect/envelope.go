package detect

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"maps"
	"regexp"
	"slices"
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

var (
	topicValue = regexp.MustCompile(`^[\pL_/][\pL\pN_.:/\\-]*$`)
	plainName  = regexp.MustCompile(`^\w+$`)
)

// member returns the field for a member of the JSON object in c.
func (c *column) member(name, otherwise string) field {
	if !plainName.MatchString(strings.ReplaceAll(name, "-", "")) {
		quoted, _ := json.Marshal(name) // every string can be encoded
		name = string(quoted)
	}
	return field{Column: c.Name, Path: name, Default: otherwise}
}

// objects holds the sampled values of a column. A value that is no JSON object is nil.
type objects []map[string]any

func parseObjects(values []string) objects {
	all := make(objects, len(values))
	for i, text := range values {
		_ = json.Unmarshal([]byte(text), &all[i]) // it stays nil
	}
	return all
}

// names returns the sorted names of the members that any object has.
func (all objects) names() []string {
	var names []string
	for _, o := range all {
		names = slices.AppendSeq(names, maps.Keys(o))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// have reports whether a member fits in every object. A missing member is nil.
func (all objects) have(name string, fits func(any) bool) bool {
	return !slices.ContainsFunc(all, func(o map[string]any) bool { return !fits(o[name]) })
}

// find returns the member that has the earliest of the folded names and fits in every object, or "".
func (all objects) find(folded string, fits func(any) bool) string {
	for _, name := range among(all.names(), folded) {
		if all.have(name, fits) {
			return name
		}
	}
	return ""
}

func isPresent(v any) bool { return v != nil }

func isTopic(v any) bool {
	text, _ := v.(string)
	return topicValue.MatchString(text)
}

// isContainer reports whether v is an object or array, or a string with the JSON of one.
func isContainer(v any) bool {
	switch v := v.(type) {
	case map[string]any, []any:
		return true
	case string:
		return isJSON(v) && strings.ContainsAny(strings.TrimSpace(v)[:1], "{[")
	}
	return false
}

func fromBase64(v any) (decoded string, ok bool) {
	text, isText := v.(string)
	data, err := base64.StdEncoding.DecodeString(text)
	return string(data), isText && err == nil
}

func isBase64(v any) bool {
	_, ok := fromBase64(v)
	return ok
}

func isEncodedContainer(v any) bool {
	decoded, ok := fromBase64(v)
	return ok && isContainer(decoded)
}

func mayBeKey(v any) bool {
	switch v.(type) {
	case nil, string, float64:
		return true
	}
	return false
}

func mayBeHeaders(v any) bool {
	_, isObject := v.(map[string]any)
	list, isList := v.([]any)
	return v == nil || isObject || isList && len(list) == 0
}

// envelope names the members of a payload that wraps the message.
type envelope struct {
	topic, body, headers, key string
	others                    []string
}

// envelope returns the envelope that all objects are. ok is false if they may be ordinary events. Names alone do not decide: an
// event can have a topic and a body too, but then its body is a plain text, or it has members of its business beside them.
func (all objects) envelope() (e envelope, ok bool) {
	e = envelope{
		topic: all.find(topicMembers+" "+vagueTopicMembers, isTopic), body: all.body(),
		headers: all.find(headersMembers, mayBeHeaders), key: all.find(keyMembers, mayBeKey),
	}
	if e.topic == "" || e.body == "" {
		return e, false
	}
	e.others = slices.DeleteFunc(all.names(), func(name string) bool { return slices.Contains([]string{e.topic, e.body, e.headers, e.key}, name) })
	structured := all.have(e.body, isContainer) || all.have(e.body, isEncodedContainer)
	hasHeaders := among(all.names(), "headers") != nil
	transport := every(e.others, func(name string) bool {
		return among([]string{name}, transportMembers+" "+headersMembers+" "+keyMembers) != nil || bodyName.MatchString(fold(name))
	})
	switch {
	case !every(e.others, isHeaderName):
		return e, false
	case among([]string{e.topic}, vagueTopicMembers) != nil:
		return e, structured && (len(e.others) == 0 || hasHeaders && transport)
	case structured:
		return e, transport || hasHeaders
	}
	return e, transport && (hasHeaders || e.key != "")
}

// body returns the member that holds the message, or "". Beside an object, a member such as event is only its name.
func (all objects) body() string {
	return cmp.Or(all.find(bodyMembers, isContainer), all.find(bodyMembers, isEncodedContainer), all.find(bodyMembers, isPresent))
}

// inside looks into the payload for what the table has no column for: it unwraps an envelope, or takes a topic or an event type.
func (g *guess) inside() {
	if g.topic != nil || g.Framework != "" || !g.payload.isDocument() || g.payload.Type == "xml" {
		return
	}
	all := parseObjects(g.sample(g.payload, documentRows))
	if e, ok := all.envelope(); ok {
		g.unwrap(all, e)
		return
	}
	for i := range all {
		if e, ok := all[i : i+1].envelope(); ok || e.body != "" && among([]string{e.topic}, topicMembers) != nil {
			g.note("Column " + g.payload.Name + " is published whole, because its rows are not clearly envelopes. For " + e.body +
				" alone, set columns.payload: " + config.InlineYAML(g.payload.member(e.body, "")) + ".")
			break
		}
	}
	if g.eventType != nil {
		return
	}
	if name := all.find(topicMembers, isTopic); name != "" {
		g.routeByMember(name)
	} else if name := all.find(typeMembers, isTopic); name != "" {
		g.propose("columns.event_type", g.payload.member(name, anyEvent))
	}
	g.unseen()
}

// unwrap maps the members of an envelope. Those that no part of the message takes become headers.
func (g *guess) unwrap(all objects, e envelope) {
	body, text := g.payload.member(e.body, ""), "Column "+g.payload.Name+" holds envelopes: only "+e.body+" is published as the body"
	if all.have(e.body, isEncodedContainer) {
		body.Decode, text = "base64", text+", decoded from base64"
	} else if all.have(e.body, isBase64) {
		text += " (if it is base64, add decode: base64 to columns.payload)"
	}
	g.Keys["columns.payload"] = body
	g.note(text + ", and " + e.topic + " is the topic. For the whole envelope, set columns.payload: " + g.payload.Name + ".")
	g.routeByMember(e.topic)
	if e.headers != "" && g.headers == nil {
		g.Keys["columns.headers"], e.headers = g.payload.member(e.headers, ""), ""
	}
	if e.key != "" && g.aggregateID == nil && g.Keys["columns.aggregate_id"] == nil {
		g.Keys["columns.aggregate_id"], e.key = g.payload.member(e.key, anyAggregate), ""
	}
	for _, name := range append(e.others, e.headers, e.key) {
		switch {
		case fold(name) == "contenttype":
			g.extra["Content-Type"] = g.payload.member(name, "")
		case isHeaderName(name):
			g.extra[name] = g.payload.member(name, "")
		}
	}
}

// routeByMember routes by a topic in the payload. A subject cannot name a member, so a part that has no column carries it.
func (g *guess) routeByMember(name string) {
	switch {
	case g.eventType == nil:
		g.Keys["columns.event_type"] = g.payload.member(name, anyEvent)
		g.routeByTopic("{event_type...}")
	case g.aggregateType == nil:
		g.Keys["columns.aggregate_type"] = g.payload.member(name, g.t.bareName())
		g.routeByTopic("{aggregate_type...}")
	default:
		g.extra[fold(name)] = g.payload.member(name, "")
		g.note("The subject names the aggregate, and the topic is in the header " + fold(name) + ".")
	}
}

// forwarder unwraps the envelopes of Watermill's forwarder. Its table is named after its topic, which is forwarder_topic by default.
func (g *guess) forwarder() {
	values := g.sample(g.payload, documentRows)
	wrapped := most(values, func(v string) bool {
		one := parseObjects([]string{v})
		_, hasPayload := one[0]["payload"]
		return hasPayload && one.have("destination_topic", isPresent) && one.have("uuid", isPresent)
	})
	if !wrapped || len(values) == 0 && !strings.Contains(fold(g.t.bareName()), "forwarder") {
		g.unseen()
		return
	}
	g.headers = nil // the forwarder drops the envelope's own metadata
	g.Keys["columns.payload"] = field{Column: g.payload.Name, Path: "payload", Decode: "base64"}
	g.Keys["columns.headers"] = g.payload.member("metadata", "")
	g.extra["_watermill_message_uuid"] = g.payload.member("uuid", "") // the row's uuid is that of the envelope
	g.note("Column " + g.payload.Name + " holds the envelopes of Watermill's forwarder: the body is decoded from base64, the metadata become headers, " +
		"and destination_topic is the topic.")
	g.routeByMember("destination_topic")
}

// unseen says so if there is no row that could show an envelope.
func (g *guess) unseen() {
	if len(g.sample(g.id, 1)) > 0 {
		return
	}
	why, when := "the table is empty", "it has a row"
	if g.t.unread != nil {
		why, when = "no row could be read", "one can"
	}
	g.note("No column gives a topic or an event type, and " + why + ". If " + g.payload.Name + " holds envelopes with a topic and a body, " +
		"the subject and the body will be wrong. Run init again when " + when + ".")
}
