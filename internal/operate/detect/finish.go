package detect

import (
	"cmp"
	"strings"
)

// decidePublishing decides which rows go out, and what polling does with them afterwards.
func (g *guess) decidePublishing(all []*relation) {
	if g.store { // every row goes out, and none is changed
		return
	}

	switch {
	case g.mark.open != nil: // a status that is not understood
		g.askStatus(g.mark.open)
	case g.mark.Pending != nil: // a status, or a flag with two values
		g.settleNull()
	case g.mark.Column != "": // a time or a boolean
		g.setMark()
		g.askWhichMark()
	case !g.Deletes: // no mark, and no framework that is known to delete its rows
		g.decideUnmarked(all)
	}
	g.leaveOut()
}

// decideUnmarked is for a table in which no mark was recognized. Polling would delete its rows.
// So it first looks for signs that the rows must stay, and then asks for the mark, sets one, or sets NotPolled. If it does none of that, polling
// may delete.
func (g *guess) decideUnmarked(all []*relation) {
	if unknown := those(g.t.columns, g.mayMark); len(unknown) > 0 && g.NotPolled == "" { // such as gesendet_am
		askColumn(&g.Find, g.sample, g.tally, unknown)
		return
	}
	if position := g.t.positionTable(all); position != "" { // such as outbox_offsets
		g.hasPositionTable = true
		g.NotPolled = cmp.Or(g.NotPolled, "its relay appears to keep its position in "+position+", so its rows must not be marked or deleted")
		g.note("Table " + position + " appears to hold the offsets or deliveries of its relay, which tidegate does not read: " +
			"rows that the relay has sent are published again. " +
			"To avoid that, let the relay catch up, and set slot.snapshot to skip (docs/your-outbox.md#take-over).")
		return
	}
	if g.NotPolled != "" {
		return
	}

	switch {
	case !g.t.isNamedOutbox(): // such as domain_events, which may be the application's history
		g.NotPolled = "no column marks its published rows, and nothing shows that they may be deleted: add a column published_at timestamptz"
	case g.t.named("deletedat", (*column).isUnsetTime) != nil: // its relay deletes rows, and the ORM turns that into a mark
		g.mark = mark{Column: g.t.nameOf("deletedat")}
		g.setMark()
	case g.t.called(attemptNames) != nil: // its relay tries a row until it can delete it
		g.Deletes = true
	}
}

// positionTable returns the name of a table in which the outbox's relay appears to keep its position, or "".
func (r *relation) positionTable(all []*relation) string {
	for _, t := range all {
		if t != r && (t.listsRowsOf(r) || t.holdsCursorOf(r)) {
			return t.Name
		}
	}
	return ""
}

// listsRowsOf reports whether the table has a foreign key to an outbox, as a table of deliveries has.
func (r *relation) listsRowsOf(outbox *relation) bool {
	return r.has(func(c *column) bool { return c.RefersTo == outbox.Name })
}

// holdsCursorOf reports whether the table's name or a column shows that it records how far an outbox was read.
func (r *relation) holdsCursorOf(outbox *relation) bool {
	schema, _, _ := strings.Cut(outbox.Name, ".")
	if !strings.HasPrefix(r.Name, schema+".") {
		return false
	}
	if r.has(func(c *column) bool { return c.matches(cursorName) }) { // such as last_processed_id
		return true
	}

	name := words(r.bareName())
	outboxWords := strings.Fields(words(outbox.bareName()))
	repeatsName := len(outboxWords) > 0 && every(outboxWords, func(w string) bool { return strings.Contains(name, w) })
	related := repeatsName || outboxTable.MatchString(name) || strings.Contains(name, "relay")
	return related && positionTable.MatchString(name)
}

// mayMark reports whether a column has the name or the type of a mark, and a name that does not show another purpose.
// The table's relay then probably keeps its rows.
func (g *guess) mayMark(c *column) bool {
	isDelay := c == g.due && !mayBeMark(c)
	if c.Generated || g.hasPart(c) || isDelay {
		return false
	}
	if c.matches(markName) || c == g.t.called(statusNames) { // a known name with an unusual type
		return true
	}

	written := c.matches(createdName) && !strings.HasPrefix(c.folded, "enqueued") // enqueued_at can mean either
	modified := strings.Contains(c.folded, "modif")
	if written || modified || c.matches(notMarkName, deadName) {
		return false
	}
	return c.isSwitch() || mayBeStatus(&g.Find, g.t, g.sample, c)
}

// mayBeStatus reports whether a text or a number with an unknown name looks like the state of a row.
func mayBeStatus(f *Find, r *relation, sample sampler, c *column) bool {
	if !c.isKey() {
		return false
	}
	if strings.HasSuffix(c.folded, "status") || strings.HasSuffix(c.folded, "state") { // such as kafka_status
		return true
	}
	if c.Unique || f.Kind != "event" || c.matches(noStatusName, attemptName, lockName) {
		return false
	}

	const fewest, most = 2, 5 // values of a status
	n := len(sample.values(c))
	hasFewValues := n >= fewest && n <= most
	hasDefault := literals(c.Default) != nil && !c.Counted
	inPartialIndex := len(r.terms(c)) > 0
	return hasFewValues || hasDefault || inPartialIndex
}

// mayBeMark reports whether a column that is named like a delay, such as send_at, can also be the time at which a row was sent.
func mayBeMark(c *column) bool { return c.isUnsetTime() && c.matches(eitherName) }
