package detect

import (
	"slices"
	"strconv"
	"strings"
)

// field is a value under columns or headers that is more than a column's name.
type field struct {
	Column  string   `json:"column,omitempty" yaml:"column,omitempty"`
	Path    string   `json:"path,omitempty" yaml:"path,omitempty"`
	Before  string   `json:"before,omitempty" yaml:"before,omitempty"`
	After   string   `json:"after,omitempty" yaml:"after,omitempty"`
	Default string   `json:"default,omitempty" yaml:"default,omitempty"`
	Value   string   `json:"value,omitempty" yaml:"value,omitempty"`
	Columns []string `json:"columns,omitempty" yaml:"columns,omitempty"`
}

// The aggregate id and event type of rows that have none.
const (
	anyAggregate = "all"
	anyEvent     = "event"
)

// propose sets a key, unless it is set.
func (g *guess) propose(key string, value any) {
	if g.Keys[key] == nil {
		g.Keys[key] = value
	}
}

// message sets the keys that make a message of a row. It keeps those that a framework has set.
func (g *guess) message() {
	g.rowHeaders()
	g.body()
	g.epoch()
	g.columns()
	g.subject()
	for name := range strings.FieldsSeq(contextNames) {
		if c := g.t.named(name, (*column).isKey); c != nil && !strings.Contains(c.Name, " ") {
			g.extra[c.Name] = c.Name
		}
	}
	if len(g.extra) > 0 {
		g.Keys["headers"] = g.extra
	}
}

// rowHeaders checks that the column of headers contains JSON objects, and looks there for the parts that have no column.
func (g *guess) rowHeaders() {
	if g.headers == nil {
		return
	}
	values := g.sample(g.headers, documentRows)
	if len(values) > 0 && !slices.ContainsFunc(values, isHeaders) {
		g.note("Column " + g.headers.Name + " is not published: headers must be a JSON object.")
		g.headers, g.Keys["columns.headers"] = nil, ""
		return
	}
	members := commonMembers(values)
	if names := among(members, eventTypeNames); g.eventType == nil && names != nil {
		g.propose("columns.event_type", field{Column: g.headers.Name, Path: names[0], Default: anyEvent})
	}
	if names := among(members, "aggregateid partitionkey partitionid orderingkey"); g.aggregateID == nil && names != nil {
		g.propose("columns.aggregate_id", field{Column: g.headers.Name, Path: names[0], Default: anyAggregate})
	}
}

// body finds the payload's content type, and joins columns for the states before and after a change.
func (g *guess) body() {
	before := g.t.named("databefore payloadbefore before olddata", (*column).isDocument)
	after := g.t.named("dataafter payloadafter after newdata", (*column).isDocument)
	if before != nil && after != nil && (g.payload == before || g.payload == after) {
		g.propose("columns.payload", field{Columns: []string{before.Name, after.Name}})
	}
	if c := g.t.named("contenttype datacontenttype mimetype", (*column).isText); c != nil {
		g.extra["Content-Type"] = c.Name
	}
	if g.payload.isJSON() {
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

// subject routes by the topic, else by the aggregate, else by the event type. The first token is fixed, so that the stream takes
// topics that no row has yet.
func (g *guess) subject() {
	usable := func(c *column) bool {
		return c != nil && (c.NotNull || len(g.sample(c, documentRows)) > 0 || len(g.sample(g.id, 1)) == 0)
	}
	switch {
	case usable(g.topic):
		g.propose("subject", dotted(g.topic))
		g.note("Subjects begin with outbox. so that the stream takes every topic. For the topics alone, remove that from subject and set streams[].subjects.")
	case g.aggregateType != nil && g.aggregateID != nil && g.eventType.name() != "eventType": // Prisma and TypeORM applications use it as the topic
	case usable(g.eventType):
		g.propose("subject", dotted(g.eventType))
	default:
		g.propose("subject", "outbox.{aggregate_type}")
	}
}

func dotted(c *column) string { return "outbox.{column:" + c.Name + "...}" }

// wholeRow makes the body of a table without a payload from its columns, except those that a relay changes.
func (g *guess) wholeRow() {
	var names []string
	for _, c := range g.t.columns {
		if !c.Generated && c.Name != g.mark.Column && c.Name != g.mark.At && among([]string{c.Name}, attemptNames) == nil {
			names = append(names, c.Name)
		}
	}
	g.payload, g.Keys["columns.payload"] = &column{Type: "json"}, field{Columns: names}
	g.note("No column was recognized as the payload, so the body is a JSON object of the row's columns.")
}
