package detect

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

// field is a value under columns or headers that is more than a column's name.
type field struct {
	Column  string   `json:"column,omitempty" yaml:"column,omitempty"`
	Path    string   `json:"path,omitempty" yaml:"path,omitempty"`
	Before  string   `json:"before,omitempty" yaml:"before,omitempty"`
	After   string   `json:"after,omitempty" yaml:"after,omitempty"`
	Decode  string   `json:"decode,omitempty" yaml:"decode,omitempty"`
	Default string   `json:"default,omitempty" yaml:"default,omitempty"`
	Value   string   `json:"value,omitempty" yaml:"value,omitempty"`
	Columns []string `json:"columns,omitempty" yaml:"columns,omitempty"`
}

// The aggregate id and event type of rows that have none.
const (
	anyAggregate = "all"
	anyEvent     = "event"
)

// Folded names of columns, and folded values of an action.
const (
	actionNames = "action operation eventaction actiontype operationtype changetype op verb"
	entityNames = "entity entityclass entitykind resource resourcename model modelname object objectname tablename sourcetable"
	bareActions = "create created insert inserted add added update updated edit edited change changed upsert delete deleted remove removed"
)

var (
	// bodyName matches the folded names of columns without which a consumer cannot decode the body.
	bodyName = regexp.MustCompile(`^(payload|body|content|data|message|event|value|avro|proto)?(` +
		`schema(registry)?(version|id|name|ur[il]|ref|subject|fingerprint|hash)?|` +
		`(encoding|format|seriali[sz](er|ation)|serde|codec|compression|encryption)(type|format|name|id|version|algorithm|keyid)?|` +
		`charset|(ser)?manifest|serid|(is)?(compressed|encrypted))$|` +
		`^(payload|body|content|data|message|event|type|eventtype|spec|contract)(version|revision)$|^(payload|body|data)(type|class)$|^dataschema$`)
	headerName = regexp.MustCompile(`^[\w.$@-]+$`)
	ownHeader  = regexp.MustCompile(`(?i)^(nats|tidegate|ce)-`)
)

func isHeaderName(name string) bool {
	return headerName.MatchString(name) && !ownHeader.MatchString(name)
}

// hasPart reports whether a column is a part of the message.
func (g *guess) hasPart(c *column) bool {
	parts := []*column{g.id, g.payload, g.eventType, g.aggregateType, g.aggregateID, g.topic, g.headers, g.created, g.version}
	return slices.Contains(parts, c)
}

// propose sets a key, unless it is set.
func (g *guess) propose(key string, value any) {
	if g.Keys[key] == nil {
		g.Keys[key] = value
	}
}

// message sets the keys that make a message of a row. It keeps those that a framework has set.
func (g *guess) message() {
	g.entity()
	g.rowHeaders()
	g.body()
	g.bodyHeaders()
	g.epoch()
	g.columns()
	g.subject()
	for name := range strings.FieldsSeq(contextNames) {
		if c := g.t.named(name, (*column).isKey); c != nil && isHeaderName(c.Name) {
			g.extra[c.Name] = c.Name
		}
	}
	g.tryHeaders()
	if len(g.extra) > 0 {
		g.Keys["headers"] = g.extra
	}
}

// entity finds the columns of a table that names an action, such as Create, and what it was done to.
func (g *guess) entity() {
	if g.Framework != "" {
		return
	}
	g.eventType = cmp.Or(g.eventType, g.t.named(actionNames, (*column).isText))
	if g.aggregateType == nil && among([]string{g.eventType.name()}, actionNames) != nil {
		g.aggregateType = g.t.named(entityNames, func(c *column) bool { return c.isText() && c != g.payload })
	}
}

// rowHeaders checks that the column of headers contains JSON objects, and looks there for the parts that have no column.
func (g *guess) rowHeaders() {
	if g.headers == nil {
		return
	}
	values := g.sample(g.headers, documentRows)
	if !headersFit(values) && !slices.ContainsFunc(values, hasMembers) {
		g.note("Column " + g.headers.Name + " is not published: headers must be a JSON object.")
		g.headers, g.Keys["columns.headers"] = nil, ""
		return
	}
	members := commonMembers(values)
	if names := among(members, eventTypeNames+" "+topicMembers); g.eventType == nil && names != nil {
		g.propose("columns.event_type", g.headers.member(names[0], anyEvent))
	}
	if names := among(members, "aggregateid partitionkey partitionid orderingkey"); g.aggregateID == nil && names != nil {
		g.propose("columns.aggregate_id", g.headers.member(names[0], anyAggregate))
	}
}

// body finds the payload's content type, unwraps an envelope, and joins columns for the states before and after a change.
func (g *guess) body() {
	before := g.t.named("databefore payloadbefore before olddata", (*column).isDocument)
	after := g.t.named("dataafter payloadafter after newdata", (*column).isDocument)
	if before != nil && after != nil && (g.payload == before || g.payload == after) {
		g.propose("columns.payload", field{Columns: []string{before.Name, after.Name}})
	}
	if c := g.t.named("contenttype datacontenttype mimetype", (*column).isText); c != nil {
		g.extra["Content-Type"] = c.Name
	}
	if g.Keys["columns.payload"] == nil {
		g.inside()
	}
	if chosen, _ := g.Keys["columns.payload"].(field); g.payload.isJSON() || chosen.Path != "" {
		return
	}
	values := g.sample(g.payload, documentRows)
	if i := slices.IndexFunc(values, func(v string) bool { return privateFormat(v) != "" }); i >= 0 {
		g.note("Column " + g.payload.Name + " contains " + privateFormat(values[i]) + ". tidegate cannot decode them, and publishes such bodies unchanged.")
	}
	switch {
	case g.extra["Content-Type"] != nil:
	case most(values, isJSON) && (len(values) > 0 || g.payload.isText()):
		g.extra["Content-Type"] = field{Value: "application/json"}
	default:
		g.note("The format of " + g.payload.Name + " is unknown. To name it, set headers: {Content-Type: {value: TYPE}}.")
	}
}

// bodyHeaders makes headers of the columns that a consumer needs to decode the body.
func (g *guess) bodyHeaders() {
	parts := []*column{g.id, g.payload, g.eventType, g.aggregateType, g.aggregateID, g.version}
	for _, c := range g.t.columns {
		switch {
		case c.Generated, !c.isKey() && c.Type != "bool", !bodyName.MatchString(c.folded), slices.Contains(parts, c):
		case c.folded == "contentencoding":
			g.extra["Content-Encoding"] = c.Name
		case isHeaderName(c.Name):
			g.extra[c.Name] = c.Name
		case isHeaderName(c.folded):
			g.extra[c.folded] = c.Name
		}
	}
}

// epoch unmaps an integer creation time that is not in milliseconds.
func (g *guess) epoch() {
	if g.created != nil && g.created.isInteger() && !most(g.sample(g.created, documentRows), inMillis) {
		g.Keys["columns.created_at"] = ""
	}
}

func inMillis(v string) bool {
	n, err := strconv.ParseInt(v, 10, 64)
	return err == nil && n > 1e11 && n < 1e14
}

// columns sets the keys under columns, except those with their default.
func (g *guess) columns() {
	put := func(key string, c *column, usual string) {
		if c != nil && c.Name != usual {
			g.propose("columns."+key, c.Name)
		}
	}
	put("version", g.version, "aggregate_version")
	put("traceparent", g.t.named(traceNames, (*column).isText), "traceparent")
	if g.headers != nil && (g.headers.Name != "headers" || !g.headers.isJSON()) {
		g.propose("columns.headers", g.headers.Name)
	}
	if g.native && len(g.Keys) == 0 && (g.created == nil || g.created.Name == "created_at" && g.t.column("aggregate_id") != nil) {
		return
	}
	put("headers", g.headers, "") // run warns about these three unless they are named
	put("version", g.version, "")
	put("traceparent", g.t.named(traceNames, (*column).isText), "")
	put("id", g.id, "id")
	put("payload", g.payload, "payload")
	if g.created.name() != "created_at" {
		g.propose("columns.created_at", g.created.name())
	}
	part := func(key string, c *column, otherwise string, mayBeNull bool) {
		switch {
		case c == nil:
			g.propose("columns."+key, field{Value: otherwise})
		case c.NotNull, mayBeNull:
			put(key, c, key)
		default:
			g.propose("columns."+key, field{Column: c.Name, Default: otherwise})
		}
	}
	if g.aggregateID == nil && g.Keys["columns.aggregate_id"] == nil {
		g.note("No column was recognized as an ordering key, so a parked row delays all later rows. columns.aggregate_id names one.")
	}
	if g.eventType == nil {
		g.eventType = g.topic
	}
	part("aggregate_type", g.aggregateType, g.t.bareName(), false)
	part("aggregate_id", g.aggregateID, anyAggregate, g.aggregateType == nil)
	part("event_type", g.eventType, anyEvent, false)
}

// subject routes by the topic, else by the aggregate, else by the event type after the aggregate's type. The first token is fixed, so
// that the stream takes topics that no row has yet.
func (g *guess) subject() {
	usable := func(c *column) bool {
		return c != nil && (c.NotNull || len(g.sample(c, documentRows)) > 0 || len(g.sample(g.id, 1)) == 0)
	}
	typ, _ := g.Keys["columns.event_type"].(field)
	typeIsMember := typ.Path != "" && g.Framework == ""
	g.lacksAggregate = g.aggregateType == nil || g.aggregateID == nil
	switch {
	case g.Keys["subject"] != nil:
	case usable(g.topic):
		g.routeByTopic(g.topicToken())
	case !g.lacksAggregate:
		if g.eventType.name() == "eventType" {
			g.FormerSubject = g.formerSubject(usable(g.eventType) || typeIsMember)
		}
	case g.aggregateType != nil && (usable(g.eventType) || typeIsMember) && g.aggregateID == nil:
		g.Keys["subject"] = "outbox.{aggregate_type...}.{event_type...}"
	case usable(g.eventType) && g.eventType.NotNull:
		g.Keys["subject"] = "outbox.{column:" + g.eventType.Name + "...}"
	case usable(g.eventType), typeIsMember:
		g.Keys["subject"] = "outbox.{event_type...}" // it has a default
	default:
		g.Keys["subject"] = "outbox.{aggregate_type}"
	}
}

// formerSubject returns the template that releases up to 0.6.0 gave a table with an aggregate and a column eventType. They took the
// event type for the topic, unless it was an action alone. typed is set if rows have an event type.
func (g *guess) formerSubject(typed bool) string {
	values := g.sample(g.eventType, documentRows)
	switch {
	case len(values) > 0 && len(among(values, bareActions)) == len(values):
		return config.DefaultSubject
	case g.eventType.NotNull:
		return "outbox.{column:eventType...}"
	case typed:
		return "outbox.{event_type...}"
	}
	return "outbox.{aggregate_type}"
}

// topicToken returns the token for the topic's column. If a row can lack the topic, its event type takes the place.
func (g *guess) topicToken() string {
	c := g.topic
	required := c.NotNull || g.headers != nil && g.headers.folded == "headerbag" // Brighter allows NULL, but routes every message by its topic
	if required && !strings.HasPrefix(c.Default, "''::") && !slices.Contains(g.sample(c, documentRows), "") {
		return "{column:" + c.Name + "...}"
	}
	return "{topic:" + c.Name + "...}"
}

func (g *guess) routeByTopic(token string) {
	g.Keys["subject"] = "outbox." + token
	g.note("Subjects begin with outbox. so that the stream takes every topic. For the topics alone, remove that from subject and set streams[].subjects.")
}

// wholeRow makes the body of a table without a payload from its columns, except those that a relay changes.
func (g *guess) wholeRow() {
	var names []string
	for _, c := range g.t.columns {
		if SecrecyOf(g.Table, c.Name, c.TypeOID) == Secret {
			g.note("Column " + c.Name + " is left out of the body, because it looks like a secret.")
		} else if !c.Generated && c.Name != g.mark.Column && c.Name != g.mark.At && among([]string{c.Name}, attemptNames) == nil {
			names = append(names, c.Name)
		}
	}
	g.payload, g.Keys["columns.payload"] = &column{Type: "json"}, field{Columns: names}
	g.note("No column was recognized as the payload, so the body is a JSON object of the row's columns.")
}
