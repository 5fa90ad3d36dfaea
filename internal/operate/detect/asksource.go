package detect

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
)

// askAboutSlot asks before a slot gets outboxes whose rows must wait. One that is Streamed has its answer.
// Polling needs other keys, so it is no answer in this file.
func askAboutSlot(d *config.Draft, finds []Find) {
	var harms []string
	for _, f := range finds {
		if f.Waits != "" && !f.Streamed {
			harms = append(harms, "In "+f.Table+", "+f.harmOfSlot()+".")
		}
	}
	if harms == nil {
		return
	}

	d.Questions = append(d.Questions, config.Question{
		Key: "source.kind",
		Text: "Is a slot right? It sees only inserts, and cannot hold a row. " + strings.Join(harms, " ") +
			" Polling holds such rows: for that, run init again with --force --source-kind poll.",
		Answers: []config.Answer{{Value: "wal", Meaning: "yes, no row has to wait"}},
	})
}

// setSnapshot decides what the first start does with existing rows. It publishes them, unless they have no order, or a relay has recorded
// elsewhere that it has sent them. Then the user decides.
func setSnapshot(d *config.Draft, finds []Find, polls bool) {
	doubtful := those(finds, func(f Find) bool { return f.HasRows && (f.Numbering != "" || f.hasPositionTable) })
	if polls || len(doubtful) == 0 {
		d.Values["slot.snapshot"] = "publish"
		return
	}

	var tables []string
	publish := "yes, publish them"
	for _, f := range doubtful {
		tables = append(tables, f.Table)
		if f.hasPositionTable {
			publish += "; the rows that the relay of " + f.Table + " has sent are published again"
		}
		if f.Numbering != "" {
			publish += "; first run the SQL that gives the rows of " + f.Table + " an order"
			d.Notes = append(d.Notes, "For slot.snapshot: publish, the rows of "+f.Table+" need an order: "+sqlcaution.Append(f.Numbering+";"))
		}
	}

	// A question would stop a source that runs. Without the key, only a first start stops.
	if !slices.ContainsFunc(doubtful, func(f Find) bool { return !f.Streamed }) {
		return
	}
	d.Questions = append(d.Questions, config.Question{
		Key:  "slot.snapshot",
		Text: "Is the first start to publish the rows that are already in " + list(tables) + "?",
		Answers: []config.Answer{
			{Value: "publish", Meaning: publish},
			{Value: "skip", Meaning: "no, the existing rows of all outboxes and tables are never published"},
		},
	})
}

// setDeletion sets poll.published: delete, which applies to all outboxes, if every table shows that its published rows are deleted.
// If polling can only delete, and a table does not show that, the user decides.
func setDeletion(d *config.Draft, finds []Find, polls bool) {
	var tables, unproven []string
	for _, f := range finds {
		if f.Marks || f.NotPolled != "" {
			return
		}
		tables = append(tables, f.Table)
		if deletes := f.Deletes || polls && f.Polled; !deletes {
			unproven = append(unproven, f.Table)
		}
	}

	switch {
	case unproven == nil:
		d.Values["poll.published"] = "delete"
		d.Notes = append(d.Notes, "Nothing marks published rows, so they are not kept: polling DELETES each row after publishing it "+
			"(poll.published: delete). To keep them, add a column published_at timestamptz and run init again.")
	case polls:
		d.Questions = append(d.Questions, config.Question{
			Key:  "poll.published",
			Text: "May polling delete the rows of " + list(unproven) + "? No column marks a published row, and nothing shows that such rows are deleted.",
			Answers: []config.Answer{
				{Value: "delete", Meaning: "yes, delete each row after it is published"},
				{Value: "mark", Meaning: "no, mark it; first add a column published_at timestamptz to " + list(tables)},
			},
		})
	}
}
