package detect

import (
	"maps"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/config"
)

// Draft returns a configuration for the finds. Without finds it lists no outboxes. polls is set if rows will be read from
// their tables and not from a slot; the finds must be Usable.
func Draft(finds []Find, skipped []Skipped, polls bool) config.Draft {
	d := config.Draft{Values: map[string]string{}}
	if polls {
		d.Values["source.kind"] = "poll"
	}
	for _, f := range finds {
		d.Outboxes = append(d.Outboxes, f.item())
	}
	for _, s := range skipped {
		d.Skipped = append(d.Skipped, s.draftItem())
	}
	if len(finds) == 0 {
		return d
	}

	if !polls {
		askAboutSlot(&d, finds)
	}
	setDeletion(&d, finds, polls)
	setSnapshot(&d, finds, polls)

	if columns := markColumns(finds); !polls && columns != nil {
		d.Notes = append(d.Notes, "A slot never sets "+list(columns)+": for the lag, watch the metric outbox_oldest_unpublished_age_seconds instead.")
	}
	d.Notes = append(d.Notes, TakeOverNotes(finds, polls)...)
	return d
}

// TakeOverNotes returns those notes of Draft that say what to do about another relay before the first start.
func TakeOverNotes(finds []Find, polls bool) (notes []string) {
	if slices.ContainsFunc(finds, func(f Find) bool { return !f.Own }) {
		notes = append(notes, stopOldRelay(polls))
	}
	if tables := mayHaveSentRows(finds); tables != nil {
		notes = append(notes, leaveOutSentRows(tables, polls))
	}
	return notes
}

// stopOldRelay returns the advice for a table that another relay may publish.
func stopOldRelay(polls bool) string {
	if polls {
		return "Stop the application's own relay before the first start, or the rows that it finishes first will not reach the stream."
	}
	return "If a relay publishes these rows today, stop it before the first start, or every new row is published twice. " +
		"Rows are read from a slot, which neither marks nor deletes them. With --source-kind poll, tidegate does."
}

// mayHaveSentRows returns the tables in which the first start cannot tell pending rows from those that another relay has sent.
// It leaves out those with hasPositionTable, which have a note of their own.
func mayHaveSentRows(finds []Find) (tables []string) {
	for _, f := range finds {
		publishesAll := f.HasRows && f.Numbering == "" && !f.selects()
		mayKeepSentRows := !f.Own && !f.Deletes
		if publishesAll && mayKeepSentRows && !f.hasPositionTable {
			tables = append(tables, f.Table)
		}
	}
	return tables
}

// leaveOutSentRows returns the advice for tables whose relay may keep its position elsewhere.
func leaveOutSentRows(tables []string, polls bool) string {
	risk := "If a relay has sent rows of " + list(tables) + " without marking or deleting them, the first start publishes them again. "
	if polls {
		return risk + "To avoid that, stop the relay, and delete the rows that it has sent."
	}
	return risk + "To avoid that, pause the writes until the bridge runs, let the relay catch up, and set slot.snapshot to skip. " +
		"That leaves out the existing rows of all tables (docs/your-outbox.md#take-over)."
}

// markColumns returns the names of the columns by which an application's queries may tell that a row is published.
func markColumns(finds []Find) (names []string) {
	for _, f := range finds {
		for _, key := range []string{"published.column", "published.at"} {
			if name, ok := f.Keys[key].(string); ok {
				names = append(names, name)
			}
		}
	}
	return distinct(names)
}

// selects reports whether a column shows which rows are pending.
func (f *Find) selects() bool { return f.Marks || f.Keys["published.column"] != nil }

// Existing returns what the first start does with the rows that are in the table.
func (f *Find) Existing() string {
	switch {
	case f.Numbering != "":
		return "cannot be published, because they have no order"
	case f.selects():
		return "the first start publishes the pending ones, and not those marked as published"
	case f.Keys["only"] != nil:
		return "the first start publishes all that the key only selects"
	}
	return "the first start publishes all, because none is marked as published (with a slot, slot.snapshot: skip publishes none)"
}

// item returns the outbox as an item of the configuration's list.
func (f *Find) item() config.DraftItem {
	lasting := slices.DeleteFunc(slices.Clone(f.Notes), func(note string) bool { return slices.Contains(f.failures, note) })
	keys := map[string]any{}
	maps.Copy(keys, f.implied)
	maps.Copy(keys, f.Keys)
	item := config.DraftItem{Values: map[string]string{"table": f.Table}, Nested: keys, Notes: lasting, Questions: f.Questions, Awaits: f.Awaits}
	if f.Kind != "event" {
		item.Values["kind"] = f.Kind
	}
	if f.mayLackDone() {
		item.Notes = append(lasting, "Nothing shows which value means that a row is published. Until published.done is set, tidegate maintain "+
			"keeps the rows that another relay has finished, because they may have failed.")
	}
	return item
}

// draftItem returns the table as an item that is commented out, with the reason as its only note.
func (s Skipped) draftItem() config.DraftItem {
	note := "Skipped: " + s.Reason + "."
	if s.hasUnknown {
		note += " To publish it, replace " + unknownColumn + " and remove the # signs."
	}
	s.Notes = []string{note}
	return s.item()
}

// mayLackDone reports whether the table keeps its rows, and has pending values without one for done, now or after an answer.
func (f *Find) mayLackDone() bool {
	for _, q := range f.Questions {
		for _, a := range q.Answers {
			if m, isMark := a.Value.(mark); isMark && m.lacksDone() && !a.Deletes {
				return true
			}
		}
	}
	return f.Keys["published.pending"] != nil && f.Keys["published.done"] == nil && !f.Deletes
}
