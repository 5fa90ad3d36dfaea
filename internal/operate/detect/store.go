package detect

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// keepsEvents reports whether the table is an event store, or a log of events with no sign that a relay reads it.
func (g *guess) keepsEvents() bool {
	relayed := g.t.isNamedOutbox() || g.Framework != "" || g.Own || g.mark.Column != "" || g.Deletes
	return g.store || g.Kind == "event" && !relayed && len(g.forSlot)+len(g.forPolling) == 0
}

// WithoutStores skips the event stores beside an outbox, because an application usually writes each event to both. A store stays,
// with a note, if tidegate publishes it already, or if listed reports that the configuration has it.
func WithoutStores(finds []Find, listed func(table string) bool) (rest []Find, skipped []Skipped) {
	i := slices.IndexFunc(finds, func(f Find) bool {
		return f.Kind == "event" && !f.keeps && !f.Unlogged && !strings.Contains(f.Table, `"`)
	})
	if i < 0 {
		return finds, nil
	}
	outbox := finds[i].Table
	twice := "an event that is also written to " + outbox
	for _, f := range finds {
		switch {
		case !f.keeps:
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
