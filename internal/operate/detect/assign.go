package detect

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
)

// assign chooses a column for each part of an event, by names and types alone. take gives a column to the first part that asks for it, so the
// order of its calls matters. Frameworks and the checks against rows may change the choice later.
func (g *guess) assign() {
	t := g.t
	g.native = t.isNative()
	g.id = t.identifier()
	if g.native {
		g.id = t.column("id")
	}

	taken := []*column{g.id}
	take := func(names string, fits func(*column) bool) *column {
		c := t.named(names, func(c *column) bool { return fits(c) && !slices.Contains(taken, c) })
		taken = append(taken, c)
		return c
	}

	g.headers = take(headersNames, (*column).isDocument)
	anyJSON := t.find(func(c *column) bool { return c.isJSON() && c != g.headers })
	g.payload = cmp.Or(t.called("payload"), take(payloadNames, (*column).isDocument), anyJSON)

	g.eventType = cmp.Or(take(eventTypeNames, (*column).isText), take("eventtype type messagetype", (*column).isInteger))
	g.aggregateType = take(aggregateTypeNames, (*column).isKey)
	g.aggregateID = take(aggregateIDNames, (*column).isKey)
	// In a table of Kafka records, record_type is the payload's class. As an aggregate's type it would split the order of a key.
	if g.eventType == nil && fold(g.aggregateType.name()+g.aggregateID.name()) == "recordtyperecordkey" {
		g.eventType, g.aggregateType = g.aggregateType, nil
	}
	g.topic = take(topicNames, (*column).isText)

	if g.aggregateID != nil {
		g.version = take(versionNames, (*column).mayRepeat)
	}
	// Only in a table of messages is a column with a vague name taken for the body.
	if g.payload == nil && (g.eventType != nil || g.topic != nil) {
		anyBytes := t.find(func(c *column) bool {
			return c.Type == "bytea" && c != g.headers && !strings.HasSuffix(c.folded, "key")
		})
		g.payload = cmp.Or(take("event json", (*column).isDocument), anyBytes)
	}
	g.created = t.createdAt()
}

// isNative reports whether the names need no configuration: they are tidegate's or Debezium's.
func (r *relation) isNative() bool {
	has := func(names ...string) bool { return every(names, func(n string) bool { return r.column(n) != nil }) }
	if !has("aggregate_type", "aggregate_id", "event_type") && !has("aggregatetype", "aggregateid", "type") {
		return false
	}
	_, err := (&event.Table{Name: r.Name, Kind: event.KindEvent}).BindColumns(r.bindable())
	return err == nil
}

// identifier returns the column that identifies an event, or nil. The later choices need not be unique: checkID tests them against the rows.
func (r *relation) identifier() *column {
	identifies := func(c *column) bool { return c.isKey() && c.Unique && c.NotNull }
	return cmp.Or(
		r.named(idNames, identifies),
		r.find(identifies),
		// In a partitioned table, no column is unique by itself.
		r.named("id "+idNames, (*column).isKey),
		r.find((*column).isCounter),
	)
}

// mayRepeat reports whether the column is a number that can be the same for two aggregates.
func (c *column) mayRepeat() bool { return c.isInteger() && !c.Counted && !c.Unique }

// createdAt returns the column with the time at which a row was written, or nil.
func (r *relation) createdAt() *column {
	namedTime := func(c *column) bool { return c.isTime() && createdName.MatchString(c.folded) }
	namedEpoch := func(c *column) bool { return c.Type == "int8" && !c.Counted && createdName.MatchString(c.folded) }
	setOnce := func(c *column) bool {
		changes := notMarkName.MatchString(c.folded) || dueName.MatchString(c.folded) || strings.Contains(c.folded, "modif")
		inEveryRow := c.NotNull || c.Default != ""
		return c.isTime() && inEveryRow && !changes
	}
	return cmp.Or(r.named("createdat", (*column).isTime), r.find(namedTime), r.find(namedEpoch), r.find(setOnce))
}
