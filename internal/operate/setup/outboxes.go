package setup

import (
	"maps"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/short"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

// checkFinds fails if only tables were asked for and none can be published. Finding no outbox is no error.
func (d *decision) checkFinds() error {
	db := d.facts.Database

	asksOnlyForTables := len(d.options.Tables) > 0 && len(d.options.Outboxes) == 0
	if asksOnlyForTables && len(db.Tables) == 0 {
		return noTable(db.Proposal)
	}
	return nil
}

// chooseOutboxes chooses the outboxes, their subjects and the source kind. Each outbox then has its former keys, and the questions
// of that kind that they leave open. It works on copies, so the facts stay unchanged. Call it once for each decision.
func (d *decision) chooseOutboxes() {
	db := d.facts.Database
	d.skipped = slices.Clone(db.Skipped)
	for _, outbox := range db.Outboxes {
		outbox.Keys = maps.Clone(outbox.Keys)
		outbox.Notes = slices.Clone(outbox.Notes)
		d.outboxes = append(d.outboxes, outbox)
	}

	d.skipEventStores()
	d.chooseSubjects()
	d.chooseKind()

	former := d.facts.Former
	for i, outbox := range d.outboxes {
		d.outboxes[i] = outbox.For(d.polls)
		detect.Keep(&d.outboxes[i], former.Outboxes[outbox.Table], d.polls == (former.Kind == "poll"))
	}
}

// skipEventStores skips the event stores beside an outbox, unless the user has named the tables.
func (d *decision) skipEventStores() {
	if len(d.options.Outboxes) > 0 {
		return
	}

	inFormerFile := func(table string) bool { return d.facts.Former.Subjects[table] != "" }
	d.keep(detect.WithoutStores(d.outboxes, inFormerFile))
}

// keep replaces the outboxes with those that remain, and skips the others.
func (d *decision) keep(remaining []detect.Find, others []detect.Skipped) {
	d.outboxes = remaining
	d.skipped = append(d.skipped, others...)
}

func (d *decision) answer(answers Answers) {
	for i := range d.outboxes {
		outbox := &d.outboxes[i]
		for _, answer := range answers[outbox.Table] {
			outbox.Answer(answer)
		}
	}

	for _, t := range d.facts.Database.Tables {
		for _, answer := range answers[t.Name] {
			t.Answer(answer)
		}
		d.tables = append(d.tables, t)
	}
}

// skipUnusable skips the outboxes that the source kind cannot publish. It fails if that leaves none, or if a named table is skipped.
func (d *decision) skipUnusable() error {
	named := len(d.options.Outboxes) > 0
	if named && len(d.skipped) > 0 {
		return refuse(d.skipped[0], "see docs/your-outbox.md, which also shows how to map a table by hand")
	}

	usable, unusable := detect.Usable(d.outboxes, d.polls)
	maySkip := !named && len(usable) > 0
	if len(unusable) == 0 || maySkip {
		d.keep(usable, unusable)
		return nil
	}

	first := unusable[0]
	switch {
	case strings.Contains(first.Table, `"`): // neither source kind takes such a name
		return refuse(first, "")
	case d.polls:
		return refuse(first, "to read the table as it is, use --source-kind wal")
	default:
		return refuse(first, "to read the table as it is, use --source-kind poll")
	}
}

// ofOtherSchemas returns the outboxes that were skipped only because the URL does not name their schemas.
func (d *decision) ofOtherSchemas() (tables []string) {
	if d.facts.Database == nil {
		return nil
	}
	for _, s := range d.facts.Database.Skipped {
		if s.OfOtherSchema {
			tables = append(tables, s.Table)
		}
	}
	return tables
}

// checkSchemas fails if only other schemas than the URL's have an outbox. A file without outboxes would publish public.outbox, which may be
// one of them.
func (d *decision) checkSchemas() error {
	others := d.ofOtherSchemas()
	if len(d.outboxes) > 0 || len(others) == 0 {
		return nil
	}

	problem := "no outbox was found in schema " + strings.Join(d.facts.Database.Schemas, ", ") + ", which the URL names; " +
		"skipped in other schemas: " + short.Text(strings.Join(others, ", "), 200)
	hint := "if this bridge is to publish " + screen.Printable(others[0]) + ", run: " + d.options.Command + " --outbox " + shquote.Word(others[0])
	return usage(screen.Printable(problem), hint)
}

// noteMissingOutbox adds a note if the draft has nothing to publish.
func (d *decision) noteMissingOutbox() {
	db := d.facts.Database
	if len(d.outboxes)+len(db.Tables) > 0 {
		return
	}

	if db.OutboxNameTaken {
		d.note("No outbox table found: public.outbox was not recognized as one. While that name is taken, tidegate cannot create its own.")
	} else {
		d.note(`No outbox table found: create one with "tidegate migrate up", or name your own with --outbox.`)
	}
}

func refuse(table detect.Skipped, hint string) error {
	return usage(screen.Printable(table.Table+": "+table.Reason), hint)
}
