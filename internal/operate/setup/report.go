package setup

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/capability"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/operate/firststart"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
)

// Report is what init has found and written.
type Report struct {
	File       string    `json:"file"`
	Config     string    `json:"config,omitempty"` // the caller sets it if it writes no file
	SourceKind string    `json:"source_kind"`
	Outboxes   []Found   `json:"outboxes"`
	Tables     []Found   `json:"tables,omitempty"` // of kind table
	Skipped    []Skipped `json:"skipped"`
	Notes      []string  `json:"notes"`
	// Questions are the open ones about the whole source.
	Questions []config.Question `json:"questions,omitempty"`
	Next      string            `json:"next,omitempty"`

	// asksAboutStream means that the stream has an open question, which Notes names.
	asksAboutStream bool
}

// Found is an outbox of the draft, or a table whose changes are published.
type Found struct {
	Table     string             `json:"table"`
	Kind      string             `json:"kind"`
	Framework string             `json:"framework,omitempty"`
	Guessed   map[string]any     `json:"guessed"`
	Existing  string             `json:"existing_rows"`
	Notes     []string           `json:"notes"`
	Plan      *firststart.Plan   `json:"plan,omitempty"`
	Allows    *capability.Report `json:"allows,omitempty"`
	Questions []config.Question  `json:"questions,omitempty"` // those that are open
	Message   *render.Message    `json:"message"`             // of the newest row that would be published, or else of the newest row
	Problem   string             `json:"problem,omitempty"`   // why it has none, or why that row would be parked
	// Awaits is the SQL of the answers that were chosen.
	Awaits []string `json:"-"`

	// Empty means that it has no row, which is its only Problem.
	Empty bool `json:"-"`
	// Denied means that the role may not read it, which is its Problem.
	Denied bool `json:"-"`
	// Own means that tidegate migrate has created it, so nothing was guessed.
	Own bool `json:"-"`
	// Numbering is the SQL that gives its rows an order, or "". A note of the report may end with it.
	Numbering string `json:"-"`
	// Summary is the line of a table that a pattern has chosen: name, key, number of columns, identity and notes. It gets no Message.
	Summary []string `json:"-"`
}

// Skipped is a table that the draft does not publish.
type Skipped struct {
	Table  string `json:"table"`
	Reason string `json:"reason"`
	Fix    string `json:"fix,omitempty"`

	// Matched means that a pattern of Options.Tables matches it.
	Matched bool `json:"-"`
}

// HasQuestions reports whether the user has to choose an answer in the file.
func (r *Report) HasQuestions() bool {
	asks := func(f Found) bool { return len(f.Questions) > 0 }
	return r.asksAboutStream || len(r.Questions) > 0 || slices.ContainsFunc(slices.Concat(r.Outboxes, r.Tables), asks)
}

// reportTables reports what is published, and what is not.
func (d *decision) reportTables() {
	r := d.Report
	for _, outbox := range d.outboxes {
		r.Outboxes = append(r.Outboxes, Found{
			Table:     outbox.Table,
			Kind:      outbox.Kind,
			Framework: outbox.Framework,
			Guessed:   outbox.Keys,
			Existing:  outbox.Existing(),
			Notes:     append([]string{}, outbox.Notes...),
			Questions: outbox.Questions,
			Awaits:    outbox.Awaits,
			Own:       outbox.Own,
			Numbering: outbox.Numbering,
		})
	}

	for _, t := range d.tables {
		r.Tables = append(r.Tables, Found{
			Table:     t.Name,
			Kind:      "table",
			Guessed:   t.Keys,
			Existing:  "the first start publishes all (slot.snapshot: skip publishes none)",
			Notes:     append([]string{}, t.Notes...),
			Questions: t.Questions,
			Summary:   summaryOf(t),
		})
	}

	for _, t := range d.skipped {
		r.Skipped = append(r.Skipped, Skipped{Table: t.Table, Reason: t.Reason})
	}
	r.Skipped = append(r.Skipped, leftOut(d.facts.Database.Proposal)...)
}

// leftOut returns the tables that a pattern matches, and that are not published.
func leftOut(p detect.Proposal) (tables []Skipped) {
	for _, t := range p.Omitted {
		tables = append(tables, Skipped{Table: t.Table, Reason: t.Reason, Fix: t.Fix, Matched: true})
	}
	return tables
}

// summaryOf returns the line of a table that a pattern has chosen, or nil for one that is named or has questions.
func summaryOf(t detect.Table) []string {
	if !t.Matched || len(t.Questions) > 0 {
		return nil
	}

	identity := "key"
	if t.Full {
		identity = "FULL"
	}

	notes := t.Notes
	if geometry := fmt.Sprint(t.Keys["geometry"]); geometry != config.NoGeometry {
		notes = append([]string{"Geometry: " + geometry + "."}, notes...)
	}

	return []string{t.Name, strings.Join(t.Key, ", "), strconv.Itoa(len(t.Columns)), identity, strings.Join(notes, " ")}
}

// finishReport adds what follows from the complete draft.
// It also adds the tables that were left out to the notes of the draft, after the report has copied them.
func (d *decision) finishReport() {
	r := d.Report
	r.SourceKind = cmp.Or(d.Draft.Values["source.kind"], "wal")
	r.Questions = d.Draft.Questions
	r.Notes = append([]string{}, d.Draft.Notes...)
	d.Draft.Notes = slices.DeleteFunc(d.Draft.Notes, func(note string) bool { return slices.Contains(d.told, note) })
	if r.File != Stdout {
		r.Next = d.next(false)
		d.nextIfDenied = d.next(true)
	}

	// Only the file gets these notes, because the report has the tables in Skipped.
	for _, t := range r.Skipped {
		switch {
		case t.Fix != "":
			d.note("Left out " + t.Table + ": " + t.Reason + ". Fix: " + sqlcaution.Append(t.Fix))
		case t.Matched:
			d.note("Left out " + t.Table + ": " + t.Reason + ".")
		}
	}
}
