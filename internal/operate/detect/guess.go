package detect

import (
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/operate/evidence"
)

// guess holds what the columns of a table appear to mean. A column is nil if the table has none for that part.
type guess struct {
	Find
	t        *relation
	sample   sampler
	tally    tally
	isUnique func(columns ...string) bool
	evidence *evidence.Table // nil until runChecks has opened it

	id, payload, eventType, aggregateType, aggregateID, topic, headers, created, version *column

	due      *column // holds a row until its time
	status   *status // nil: the table has none
	mark     mark
	holds    []*column      // the times and flags in only that an UPDATE may clear, such as paused_at
	only     filter         // the conditions of the key only that need no question
	doubtful filter         // further conditions for only, which the user has to confirm
	doubts   []string       // describe the pending rows that the old relay may leave out, for askDoubts
	extra    map[string]any // the value of the key headers
	native   bool           // the names need no configuration: they are tidegate's or Debezium's
	store    bool           // it is an event store
	reject   string         // why the table is taken only on request
	// seqFalls means that the rows contradict an order by the column seq.
	seqFalls bool
}

// hasOtherPurpose reports whether the table's name or columns are those of an inbox, archive, job queue, audit log or the like.
func hasOtherPurpose(r *relation, native bool, aggregateID *column) bool {
	name := words(r.bareName())
	switch {
	case neverTable.MatchString(name): // such as outbox_archive
		return true
	case outboxTable.MatchString(name):
		holdsMail := r.called("recipient toaddress toemail") != nil && aggregateID == nil
		return holdsMail
	case otherTable.MatchString(words(r.Name)): // such as audit_events
		return true
	}
	return !native && r.called(otherNames) != nil
}

// mayBeOutbox reports whether the table is worth reading rows from.
func (g *guess) mayBeOutbox() bool {
	if g.id == nil || g.payload == nil || hasOtherPurpose(g.t, g.native, g.aggregateID) {
		return false
	}

	routed := g.eventType != nil || g.topic != nil
	namedEvents := routed && eventsTable.MatchString(words(g.t.Name))
	// Rows for a broker, under any table name.
	namesTopic := g.topic != nil || g.t.called("eventtype") != nil
	records := namesTopic && g.payload == g.t.called("payload value")
	return g.t.isNamedOutbox() || g.hasAggregate() || namedEvents || records
}

func (g *guess) hasAggregate() bool {
	return g.eventType != nil && g.aggregateType != nil && g.aggregateID != nil
}

// isOutbox reports whether a table that may be an outbox shows that its rows are meant for others.
func (g *guess) isOutbox() bool {
	if g.t.isNamedOutbox() || g.native || g.mark.isOutward() {
		return true
	}

	// A change log also has an entity and an action, but does not speak of events or aggregates.
	speaksOfEvents := eventsTable.MatchString(words(g.t.Name)) || strings.HasPrefix(fold(g.aggregateID.name()), "aggregate")
	domainEvents := speaksOfEvents && (g.hasAggregate() || g.isStore())
	relayedToBroker := g.mark.Column != "" && g.t.called("topic kafkatopic routingkey aggregateid partitionkey") != nil
	return domainEvents || relayedToBroker
}

func (m mark) isOutward() bool {
	return outwardName.MatchString(fold(m.Column + m.Done + m.At))
}

// isStore reports whether the table is an event store: the application's state is built from its rows.
func (g *guess) isStore() bool {
	if outboxTable.MatchString(words(g.t.bareName())) {
		return false
	}

	versionedEvents := g.version != nil && g.eventType != nil
	hasNoRelay := g.mark.Column == "" || g.mark.open != nil
	looksLikeStore := versionedEvents && hasNoRelay
	return storeTable.MatchString(words(g.t.Name)) || looksLikeStore
}

// noteLimitations notes what tidegate cannot do with the table.
// It also sets Unlogged and HasRows. It runs after all other sampling, because it reports g.t.readErr.
func (g *guess) noteLimitations() {
	t := g.t
	g.Unlogged = t.Unlogged
	if t.Unlogged {
		g.note("It is unlogged: its rows never reach the WAL. To publish it, run ALTER TABLE ... SET LOGGED.")
	}
	if !g.id.Unique {
		g.note("Column " + g.id.Name + " has no unique index, but events are identified by it.")
	}

	g.HasRows = len(g.sample(g.id, 1)) > 0 // a failed read sets t.readErr
	if t.readErr != nil {
		g.HasRows = t.HasRows
		g.noteFailure("Its rows could not be read, so only the catalog was used", t.readErr)
	}
}
