package detect

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// looksLikeEventStore reports whether the table is an event store, or a log of events with no sign that a relay reads it.
func (g *guess) looksLikeEventStore() bool {
	switch {
	case g.store:
		return true
	case g.t.isNamedOutbox(), g.Framework != "", g.Own, g.mark.Column != "", g.Deletes:
		return false
	}
	return g.Kind == "event" && len(g.forSlot)+len(g.forPolling) == 0
}

// canReplaceStore reports whether the table is an outbox of events for whose sake an event store may be skipped. A table that
// whyUnusable may leave out for its name or for being unlogged does not count: neither of the two would be published then.
func (f Find) canReplaceStore() bool {
	isOutbox := f.Kind == "event" && !f.isEventStore
	hasValidName := !strings.Contains(f.Table, `"`) // outboxes[].table allows no double quote
	reachesWAL := !f.Unlogged
	return isOutbox && hasValidName && reachesWAL
}

// WithoutStores skips the event stores beside an outbox, because an application usually writes each event to both. A store stays,
// with a note, if tidegate publishes it already, or if listed reports that the configuration has it.
func WithoutStores(finds []Find, listed func(table string) bool) (rest []Find, skipped []Skipped) {
	i := slices.IndexFunc(finds, Find.canReplaceStore)
	if i < 0 {
		return finds, nil
	}

	outbox := finds[i].Table
	twice := "an event that is also written to " + outbox
	for _, f := range finds {
		switch {
		case !f.isEventStore:
			rest = append(rest, f)
		case f.Published || listed(f.Table):
			f.note("It looks like an event store, and stays because it is set up already. But " + twice + " is published twice, under different ids.")
			rest = append(rest, f)
		default:
			both := "--outbox " + shquote.Word(f.Table) + " --outbox " + shquote.Word(outbox)
			skipped = append(skipped, Skipped{f, "it looks like an event store, and " + twice + " would be published twice (" + both + " takes both)"})
		}
	}
	return rest, skipped
}
