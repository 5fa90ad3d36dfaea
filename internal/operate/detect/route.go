package detect

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

// subject sets the key subject, unless the default is right. The first token is fixed, so that the stream takes topics that
// no row has yet. It also sets lacksAggregate and FormerSubject.
func (g *guess) subject() {
	g.lacksAggregate = g.aggregateType == nil || g.aggregateID == nil
	if g.Keys["subject"] != nil { // by a framework or an envelope
		return
	}

	switch {
	case isFilled(g.sample, g.id, g.topic): // rows for a broker
		routeByTopic(&g.Find, topicToken(g.sample, g.topic, g.headers))
	case g.lacksAggregate:
		g.Keys["subject"] = g.subjectByType()
	case g.eventType.name() == "eventType": // it gets the default, like any other table with an aggregate
		g.FormerSubject = g.formerSubject()
	}
}

// subjectByType returns the template for a table with neither a topic nor a whole aggregate.
func (g *guess) subjectByType() string {
	switch {
	case !g.hasEventType():
		return "outbox.{aggregate_type}"
	case g.aggregateType != nil: // an entity and an action
		return "outbox.{aggregate_type...}.{event_type...}"
	case g.eventType != nil && g.eventType.NotNull:
		return "outbox.{column:" + g.eventType.Name + "...}"
	}
	return "outbox.{event_type...}" // it has a default
}

// isFilled reports whether the table has a column, and nothing shows that it is always NULL.
func isFilled(sample sampler, id, c *column) bool {
	if c == nil {
		return false
	}
	return c.NotNull || len(sample(c, documentRows)) > 0 || seesNoRow(sample, id)
}

// seesNoRow reports whether the table is empty, or its rows cannot be read.
func seesNoRow(sample sampler, id *column) bool { return len(sample(id, 1)) == 0 }

// hasEventType reports whether the rows have an event type, in a column or in a member that a sample has shown.
func (g *guess) hasEventType() bool {
	chosen, _ := g.Keys["columns.event_type"].(field)
	isMember := chosen.Path != "" && g.Framework == ""
	return isFilled(g.sample, g.id, g.eventType) || isMember
}

// formerSubject returns the template that releases up to 0.6.0 gave a table with an aggregate and a column eventType. They
// took the event type for the topic, unless it was an action alone.
func (g *guess) formerSubject() string {
	values := g.sample(g.eventType, documentRows)
	switch {
	case len(values) > 0 && len(among(values, bareActions)) == len(values):
		return config.DefaultSubject
	case g.eventType.NotNull:
		return "outbox.{column:eventType...}"
	case g.hasEventType():
		return "outbox.{event_type...}"
	}
	return "outbox.{aggregate_type}"
}

// topicToken returns the token for the topic's column. If a row can lack the topic, its event type takes the place.
func topicToken(sample sampler, c, headers *column) string {
	mayBeNull := !c.NotNull && !isBrighter(headers) // Brighter allows NULL, but routes every message by its topic
	if mayBeNull || strings.HasPrefix(c.Default, "''::") || slices.Contains(sample(c, documentRows), "") {
		return "{topic:" + c.Name + "...}"
	}
	return "{column:" + c.Name + "...}"
}

// isBrighter reports whether the table is that of the framework Brighter.
func isBrighter(headers *column) bool { return headers != nil && headers.folded == "headerbag" }

func routeByTopic(f *Find, token string) {
	f.Keys["subject"] = "outbox." + token
	f.note("Subjects begin with outbox. so that the stream takes every topic. For the topics alone, remove that from subject and set streams[].subjects.")
}

// routeByMember routes by a topic in the payload. A subject cannot name a member, so a part that has no column carries it.
// If both the event type and the aggregate type have a column, the topic only becomes a header.
func (g *guess) routeByMember(name string) {
	switch {
	case g.eventType == nil:
		g.Keys["columns.event_type"] = g.payload.member(name, anyEvent)
		routeByTopic(&g.Find, "{event_type...}")
	case g.aggregateType == nil:
		g.Keys["columns.aggregate_type"] = g.payload.member(name, g.t.bareName())
		routeByTopic(&g.Find, "{aggregate_type...}")
	default:
		g.extra[fold(name)] = g.payload.member(name, "")
		g.note("The subject names the aggregate, and the topic is in the header " + fold(name) + ".")
	}
}
