package detect

import (
	"cmp"
	"encoding/json"
	"regexp"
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
	Decode  string   `json:"decode,omitempty" yaml:"decode,omitempty"`
	Default string   `json:"default,omitempty" yaml:"default,omitempty"`
	Value   string   `json:"value,omitempty" yaml:"value,omitempty"`
	Columns []string `json:"columns,omitempty" yaml:"columns,omitempty"`
}

var plainName = regexp.MustCompile(`^\w+$`)

// member returns the field for a member of the JSON object in c.
func (c *column) member(name, otherwise string) field {
	if !plainName.MatchString(strings.ReplaceAll(name, "-", "")) {
		quoted, _ := json.Marshal(name) // every string can be encoded
		name = string(quoted)
	}
	return field{Column: c.Name, Path: name, Default: otherwise}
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

// hasPart reports whether a column is a part of the message.
func (g *guess) hasPart(c *column) bool {
	parts := []*column{g.id, g.payload, g.eventType, g.aggregateType, g.aggregateID, g.topic, g.headers, g.created, g.version}
	return slices.Contains(parts, c)
}

// propose sets a key, unless it is set.
func (f *Find) propose(key string, value any) {
	if f.Keys[key] == nil {
		f.Keys[key] = value
	}
}

// mapMessage sets the keys that make a message of a row. It keeps those that a framework has set.
func (g *guess) mapMessage() {
	// These steps may find a part inside a document, so they come before the columns are mapped.
	g.assignAction()
	g.rowHeaders()
	g.body()
	g.bodyHeaders()

	checkCreatedUnit(&g.Find, g.sample, g.created)
	g.columns()
	g.subject()
	g.findTenants()

	contextHeaders(g.t, g.extra)
	g.tryHeaders()
	if len(g.extra) > 0 {
		g.Keys["headers"] = g.extra
	}
}

// assignAction is for a table that names an action, such as Create, and what it was done to.
func (g *guess) assignAction() {
	if g.Framework != "" {
		return
	}
	g.eventType = cmp.Or(g.eventType, g.t.named(actionNames, (*column).isText))
	if g.aggregateType == nil && isAmong(g.eventType.name(), actionNames) {
		g.aggregateType = g.t.named(entityNames, func(c *column) bool { return c.isText() && c != g.payload })
	}
}

// checkCreatedUnit is for a table whose creation time is an integer. It unmaps one that is not in milliseconds.
func checkCreatedUnit(f *Find, sample sampler, created *column) {
	if created != nil && created.isInteger() && !most(sample(created, documentRows), inMillis) {
		f.Keys["columns.created_at"] = ""
	}
}

// inMillis reports whether a time since 1970 is in milliseconds. The bounds are the years 1973 and 5138: seconds lie below, microseconds above.
func inMillis(v string) bool {
	n, err := strconv.ParseInt(v, 10, 64)
	return err == nil && n > 1e11 && n < 1e14
}

// columns sets the keys under columns, except those with their default.
// Keys that are set already stay. If it maps a table without an event type, it also makes the topic g.eventType.
func (g *guess) columns() {
	trace := g.t.named(traceNames, (*column).isText)
	g.mapColumn("version", g.version, "aggregate_version")
	g.mapColumn("traceparent", trace, "traceparent")
	if g.headers != nil && (g.headers.Name != "headers" || !g.headers.isJSON()) {
		g.propose("columns.headers", g.headers.Name)
	}
	if g.needsNoKeys() {
		return
	}

	// In any other mapping, run warns about these three unless they are named.
	g.mapColumn("headers", g.headers, "")
	g.mapColumn("version", g.version, "")
	g.mapColumn("traceparent", trace, "")

	g.mapColumn("id", g.id, "id")
	g.mapColumn("payload", g.payload, "payload")
	if g.created.name() != "created_at" { // "" says that there is none
		g.propose("columns.created_at", g.created.name())
	}

	if g.aggregateID == nil && g.Keys["columns.aggregate_id"] == nil {
		g.note("No column was recognized as an ordering key, so a parked row delays all later rows. columns.aggregate_id names one.")
	}
	g.eventType = cmp.Or(g.eventType, g.topic)
	g.mapPart("aggregate_type", g.aggregateType, g.t.bareName())
	g.mapPart("event_type", g.eventType, anyEvent)
	if g.aggregateID != nil && g.aggregateType == nil { // a key alone, as in a record for Kafka, may be NULL
		g.mapColumn("aggregate_id", g.aggregateID, "aggregate_id")
	} else {
		g.mapPart("aggregate_id", g.aggregateID, anyAggregate)
	}
}

// needsNoKeys reports whether the table has tidegate's layout or Debezium's, and nothing was found beyond that. Only
// tidegate's has a creation time.
func (g *guess) needsNoKeys() bool {
	hasOurTime := g.created.name() == "created_at" && g.t.column("aggregate_id") != nil
	timeNeedsNoKey := g.created == nil || hasOurTime
	return g.native && len(g.Keys) == 0 && timeNeedsNoKey
}

// mapColumn names the column of a part, if the table has one, and its name is not the usual one.
func (f *Find) mapColumn(part string, c *column, usual string) {
	if c != nil && c.Name != usual {
		f.propose("columns."+part, c.Name)
	}
}

// mapPart maps a part that every message needs. otherwise is its value for rows that lack it.
func (f *Find) mapPart(part string, c *column, otherwise string) {
	switch {
	case c == nil:
		f.propose("columns."+part, field{Value: otherwise})
	case c.NotNull:
		f.mapColumn(part, c, part)
	default:
		f.propose("columns."+part, field{Column: c.Name, Default: otherwise})
	}
}
