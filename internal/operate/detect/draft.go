package detect

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// Usable divides finds into those that one configuration can publish, and the others. poll.published applies to all outboxes, so
// polling leaves out tables without a mark beside one that has a mark.
func Usable(finds []Find, polls bool) (usable []Find, skipped []Skipped) {
	marks := slices.ContainsFunc(finds, func(f Find) bool { return f.Marks })
	logged := slices.ContainsFunc(finds, func(f Find) bool { return !f.Unlogged })
	for _, f := range finds {
		switch {
		case strings.Contains(f.Table, `"`):
			skipped = append(skipped, Skipped{f, "its name contains a double quote, which outboxes[].table does not allow: rename it"})
		case !polls && logged && f.Unlogged:
			skipped = append(skipped, Skipped{f, "it is unlogged, so a slot never sees its rows: run ALTER TABLE ... SET LOGGED, which locks it during a rewrite"})
		case polls && f.NotPolled != "":
			skipped = append(skipped, Skipped{f, "it cannot be polled: " + sqlcaution.Append(f.NotPolled)})
		case polls && marks && !f.Marks:
			skipped = append(skipped, Skipped{f, "polling would have to delete its rows, but marks those of the other outboxes: add a column " +
				"published_at timestamptz, or write a second file with --outbox " + shquote.Word(f.Table) + " and give it its own source.name"})
		default:
			usable = append(usable, f)
		}
	}
	return usable, skipped
}

// NeedPolling returns why the finds should be polled although a slot is possible, or "": one of them has rows that must wait, or is Inherited, polling
// can publish all of them, and none is Streamed.
func NeedPolling(finds []Find) string {
	polled := make([]Find, len(finds))
	for i, f := range finds {
		polled[i] = f.For(true)
	}
	i := slices.IndexFunc(finds, func(f Find) bool { return f.Waits != "" || f.Inherited })
	if _, skipped := Usable(polled, true); i < 0 || len(skipped) > 0 || slices.ContainsFunc(finds, func(f Find) bool { return f.Streamed }) {
		return ""
	}
	if finds[i].Inherited {
		return "Other tables inherit from " + finds[i].Table + ". A slot would not send their rows, so the outboxes are polled (source.kind: poll)."
	}
	return "Table " + finds[i].Table + " can have " + finds[i].Waits + ". A slot would publish them at once, so the outboxes are polled (source.kind: poll)."
}

// WithoutWaiting skips the finds whose rows a slot would publish early, and that polling could publish with a configuration of their own.
// Those that are Streamed stay.
func WithoutWaiting(finds []Find) (rest []Find, skipped []Skipped) {
	for _, f := range finds {
		if f.Waits != "" && f.NotPolled == "" && !f.Streamed {
			skipped = append(skipped, Skipped{f, "it can have " + f.Waits + ", which only polling holds, and the other tables need a slot: write a second " +
				"file with --outbox " + shquote.Word(f.Table) + " and give it its own source.name, or publish them at once with --source-kind wal"})
		} else {
			rest = append(rest, f)
		}
	}
	return rest, skipped
}

// Draft returns a configuration for the finds. Without finds it lists no outboxes. polls is set if rows will be read from their tables
// and not from a slot; the finds must be Usable.
func Draft(finds []Find, skipped []Skipped, polls bool) config.Draft {
	d := config.Draft{Values: map[string]string{}}
	if polls {
		d.Values["source.kind"] = "poll"
	}
	for _, s := range skipped {
		s.Notes = []string{"Skipped: " + s.Reason + "."}
		if s.hasUnknown {
			s.Notes[0] += " To publish it, replace " + unknownColumn + " and remove the # signs."
		}
		d.Skipped = append(d.Skipped, s.item())
	}
	if len(finds) == 0 {
		d.Notes = append(d.Notes, "No outbox table found: create one with \"tidegate migrate up\", or name your own with --outbox.")
		return d
	}
	d.Values["slot.snapshot"] = "publish"
	// slot.snapshot applies to all outboxes. If skip could leave out rows that are pending or can be published, the user decides.
	maySkip := !slices.ContainsFunc(finds, func(f Find) bool { return f.Numbering == "" || f.selects() })
	for _, f := range finds {
		d.Outboxes = append(d.Outboxes, f.item())
		switch {
		case !f.HasRows || f.Numbering == "":
		case maySkip:
			d.Values["slot.snapshot"] = "skip"
			d.Notes = append(d.Notes, "Rows that are in "+f.Table+" before the first start stay there and are NOT published, because they have no order "+
				"(slot.snapshot: skip). To publish them, set slot.snapshot to publish, and run: "+sqlcaution.Append(f.Numbering+";"))
		default:
			delete(d.Values, "slot.snapshot")
			d.Notes = append(d.Notes, "The outboxes already have rows: set slot.snapshot to skip (they are not published) or publish. For publish, the rows of "+
				f.Table+" need an order: "+sqlcaution.Append(f.Numbering+";"))
		}
	}
	if !slices.ContainsFunc(finds, func(f Find) bool { return f.Marks || f.NotPolled != "" || !polls && !f.Deletes }) {
		d.Values["poll.published"] = "delete"
		d.Notes = append(d.Notes, "Nothing marks published rows, so they are not kept: polling DELETES each row after publishing it "+
			"(poll.published: delete). To keep them, add a column published_at timestamptz and run init again.")
	}
	if columns := markColumns(finds); !polls && columns != nil {
		d.Notes = append(d.Notes, "A slot never sets "+list(columns)+": for the lag, watch the metric outbox_oldest_unpublished_age_seconds instead.")
	}
	if !slices.ContainsFunc(finds, func(f Find) bool { return !f.Own }) {
		return d
	}
	if polls {
		d.Notes = append(d.Notes, "Stop the application's own relay before the first start, or the rows that it finishes first will not reach the stream.")
	} else {
		d.Notes = append(d.Notes, "If a relay publishes these rows today, stop it before the first start, or every new row is published twice. "+
			"Rows are read from a slot, which neither marks nor deletes them. With --source-kind poll, tidegate does.")
	}
	return d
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
	item := config.DraftItem{Values: map[string]string{"table": f.Table}, Nested: f.Keys, Notes: f.Notes, Questions: f.Questions}
	if f.Kind != "event" {
		item.Values["kind"] = f.Kind
	}
	if f.mayLackDone() {
		item.Notes = append(slices.Clone(f.Notes), "Nothing shows which value means that a row is published. Until published.done is set, tidegate maintain "+
			"keeps the rows that another relay has finished, because they may have failed.")
	}
	return item
}

// mayLackDone reports whether the table keeps its rows, and has pending values without one for done, now or after an answer.
func (f *Find) mayLackDone() bool {
	for _, q := range f.Questions {
		for _, a := range q.Answers {
			if m, isMark := a.Value.(mark); isMark && m.Pending != nil && m.Done == "" && !a.Deletes {
				return true
			}
		}
	}
	return f.Keys["published.pending"] != nil && f.Keys["published.done"] == nil && !f.Deletes
}
