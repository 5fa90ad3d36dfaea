package detect

import (
	"cmp"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// guess holds what the columns of a table appear to mean. A column is nil if the table has none for that part.
type guess struct {
	Find
	t        *relation
	sample   sampler
	tally    tally
	isUnique func(columns ...string) bool

	id, payload, eventType, aggregateType, aggregateID, topic, headers, created, version *column

	due      *column
	status   *status // nil: the table has none
	mark     mark
	only     filter
	doubtful filter         // more conditions, which the user has to confirm
	doubts   []string       // describe the rows that they leave out
	extra    map[string]any // the value of the key headers
	native   bool           // the names need no configuration: they are tidegate's or Debezium's
	store    bool           // it is an event store
	reject   string         // why the table is taken only on request
}

// assign gives the columns their parts, by names and types alone.
func (g *guess) assign() {
	t := g.t
	var taken []*column
	take := func(names string, fits func(*column) bool) *column {
		c := t.named(names, func(c *column) bool { return fits(c) && !slices.Contains(taken, c) })
		taken = append(taken, c)
		return c
	}
	has := func(names ...string) bool { return every(names, func(n string) bool { return t.column(n) != nil }) }
	if has("aggregate_type", "aggregate_id", "event_type") || has("aggregatetype", "aggregateid", "type") {
		_, err := (&event.Table{Name: t.Name, Kind: event.KindEvent}).BindColumns(t.bindable())
		g.native = err == nil
	}
	identifies := func(c *column) bool { return c.isKey() && c.Unique && c.NotNull }
	g.id = cmp.Or(t.named(idNames, identifies), t.find(identifies), t.named("id "+idNames, (*column).isKey), t.find((*column).isCounter))
	if g.native {
		g.id = t.column("id")
	}
	taken = append(taken, g.id)
	g.headers = take(headersNames, (*column).isDocument)
	g.payload = cmp.Or(t.called("payload"), take(payloadNames, (*column).isDocument), t.find(func(c *column) bool { return c.isJSON() && c != g.headers }))
	g.eventType = cmp.Or(take(eventTypeNames, (*column).isText), take("eventtype type messagetype", (*column).isInteger))
	g.aggregateType = take(aggregateTypeNames, (*column).isKey)
	g.aggregateID = take(aggregateIDNames, (*column).isKey)
	if g.eventType == nil && fold(g.aggregateType.name()+g.aggregateID.name()) == "recordtyperecordkey" {
		g.eventType, g.aggregateType = g.aggregateType, nil // the payload's class: as an aggregate's type it would split the key's order
	}
	g.topic = take(topicNames, (*column).isText)
	if g.aggregateID != nil {
		g.version = take(versionNames, func(c *column) bool { return c.isInteger() && !c.Counted && !c.Unique })
	}
	if g.payload == nil && (g.eventType != nil || g.topic != nil) {
		g.payload = cmp.Or(take("event json", (*column).isDocument),
			t.find(func(c *column) bool {
				return c.Type == "bytea" && c != g.headers && !strings.HasSuffix(c.folded, "key")
			}))
	}
	g.created = t.createdAt()
}

// createdAt returns the column with the time at which a row was written, or nil.
func (t *relation) createdAt() *column {
	return cmp.Or(
		t.named("createdat", (*column).isTime),
		t.find(func(c *column) bool { return c.isTime() && createdName.MatchString(c.folded) }),
		t.find(func(c *column) bool { return c.Type == "int8" && !c.Counted && createdName.MatchString(c.folded) }),
		t.find(func(c *column) bool {
			changes := notMarkName.MatchString(c.folded) || dueName.MatchString(c.folded) || strings.Contains(c.folded, "modif")
			return c.isTime() && (c.NotNull || c.Default != "") && !changes
		}),
	)
}

// isOther reports whether the table's name or columns are those of an inbox, archive, job queue, audit log or the like.
func (g *guess) isOther() bool {
	name := words(g.t.bareName())
	if neverTable.MatchString(name) {
		return true
	}
	if outboxTable.MatchString(name) {
		return g.t.called("recipient toaddress toemail") != nil && g.aggregateID == nil
	}
	return otherTable.MatchString(words(g.t.Name)) || !g.native && g.t.called(otherNames) != nil
}

// mayBeOutbox reports whether the table is worth reading rows from.
func (g *guess) mayBeOutbox() bool {
	if g.id == nil || g.payload == nil || g.isOther() {
		return false
	}
	routed := g.eventType != nil || g.topic != nil
	return g.t.isNamedOutbox() || g.hasAggregate() || routed && eventsTable.MatchString(words(g.t.Name)) ||
		(g.topic != nil || g.t.called("eventtype") != nil) && g.payload == g.t.called("payload value")
}

func (g *guess) hasAggregate() bool {
	return g.eventType != nil && g.aggregateType != nil && g.aggregateID != nil
}

// isOutbox reports whether a table that may be an outbox shows that its rows are meant for others.
func (g *guess) isOutbox() bool {
	if g.t.isNamedOutbox() || g.native || g.marksOutward() {
		return true
	}
	if (g.hasAggregate() || g.isStore()) && (eventsTable.MatchString(words(g.t.Name)) || strings.HasPrefix(fold(g.aggregateID.name()), "aggregate")) {
		return true
	}
	return g.mark.Column != "" && g.t.called("topic kafkatopic routingkey aggregateid partitionkey") != nil
}

func (g *guess) marksOutward() bool {
	return outwardName.MatchString(fold(g.mark.Column + g.mark.Done + g.mark.At))
}

// isStore reports whether the table is an event store: the application's state is built from its rows.
func (g *guess) isStore() bool {
	if outboxTable.MatchString(words(g.t.bareName())) {
		return false
	}
	return storeTable.MatchString(words(g.t.Name)) || g.version != nil && g.eventType != nil && (g.mark.Column == "" || g.mark.open != nil)
}

// order sets order_by, unless the default (seq, or an integer id) is right. Without any order, it proposes a column.
func (g *guess) order() {
	t := g.t
	counter := cmp.Or(t.find((*column).isCounter), t.named(sequenceNames, func(c *column) bool { return c.isInteger() && c.Unique }))
	// An id that the application assigns may come from a block or a range for each instance. A time is the better guess.
	idOrders := g.id.isInteger() && (g.id.Counted || g.created == nil)
	if counter == g.id && !idOrders {
		counter = nil
	}
	hasNoRival := func(c *column) bool { return counter == nil || counter == c }
	switch seq := t.column("seq"); {
	case g.Keys["order_by"] != nil, seq != nil && (seq.Counted || hasNoRival(seq)):
	case seq == nil && idOrders && hasNoRival(g.id):
	case counter != nil:
		g.Keys["order_by"] = counter.Name
	case g.created != nil && g.numbersEvents():
		g.Keys["order_by"] = []string{g.version.Name, g.created.Name}
	case g.created != nil:
		g.Keys["order_by"] = g.created.Name
		if g.version != nil {
			g.Keys["order_by"] = []string{g.created.Name, g.version.Name}
		}
	default:
		g.Numbering = outboxsql.AddColumn(g.Table, outboxsql.Seq)
		g.NotPolled = cmp.Or(g.NotPolled, "no column orders its rows: "+g.Numbering)
	}
}

// numbersEvents reports whether each event of an aggregate has a version of its own.
func (g *guess) numbersEvents() bool {
	return g.version != nil && g.version.NotNull && g.isUnique(g.aggregateType.name(), g.aggregateID.name(), g.version.Name) &&
		!g.isUnique(g.aggregateType.name(), g.aggregateID.name())
}

// remark notes what tidegate cannot do with the table.
func (g *guess) remark() {
	t := g.t
	if g.Unlogged = t.Unlogged; t.Unlogged {
		g.note("It is unlogged: its rows never reach the WAL. To publish it, run ALTER TABLE ... SET LOGGED.")
	}
	if g.id.isCounter() && g.created == nil {
		g.note("Its rows have serial ids and no time. After a restore or RESTART IDENTITY, consumers take new events for duplicates. tidegate doctor prints the fix.")
	}
	if !g.id.Unique {
		g.note("Column " + g.id.Name + " has no unique index, but events are identified by it.")
	}
	if g.HasRows = len(g.sample(g.id, 1)) > 0; t.unread != nil {
		g.HasRows = t.HasRows
		g.note("Its rows could not be read, so only the catalog was used: " + t.unread.Error())
	}
}
