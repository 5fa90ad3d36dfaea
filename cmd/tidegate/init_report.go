package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/setup"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/short"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// printInitReport prints what was written, what each table will send, and what to do next.
func printInitReport(out *screen.Screen, r *setup.Report) {
	all := slices.Concat(r.Outboxes, r.Tables)
	switch {
	case r.File == setup.Stdout:
	case r.HasQuestions():
		out.Verdict(screen.Doubtful, "", "Wrote "+r.File+", with questions for you. The database was not changed.")
	case len(all) == 0:
		out.Verdict(screen.Doubtful, "", "Wrote "+r.File+", with the default outbox public.outbox.")
	default:
		out.Verdict(screen.Good, "", "Wrote "+r.File+". The database was not changed.")
	}

	for _, alike := range units.Group(slices.DeleteFunc(all, func(o setup.Found) bool { return o.Summary != nil }), likeness) {
		printFound(out, &alike[0])
		printAlike(out, alike[0].Table, alike[1:])
	}
	printMatched(out, r.Tables)

	for _, s := range r.Skipped {
		if !s.Matched {
			out.Say("skipped %s: %s; the configuration has it as a comment", s.Table, s.Reason)
		}
	}
	printLeftOut(out, r.Skipped)

	for _, o := range r.Outboxes {
		for _, sql := range o.Awaits {
			out.Say("For your answer, run as the owner of %s:", o.Table)
			printSQL(out, sql)
		}
	}
	for _, note := range r.Notes {
		printNote(out, note, r.Outboxes)
	}
	for _, q := range r.Questions {
		out.Say("Question about %s: %s", q.Key, q.Text)
	}
	out.Next(r.Next)
}

// printNote prints a note of the report. If it ends with the SQL for an outbox, that gets lines of its own.
func printNote(out *screen.Screen, note string, outboxes []setup.Found) {
	for _, o := range outboxes {
		sql := o.Numbering + ";"
		if sentence, hasSQL := strings.CutSuffix(note, sqlcaution.Append(sql)); hasSQL && o.Numbering != "" {
			out.Say("%s", strings.TrimSpace(sentence))
			printSQL(out, sql)
			return
		}
	}
	out.Say("%s", note)
}

func printSQL(out *screen.Screen, sql string) {
	out.Code("  ", pgquote.Lines(pgquote.Printable(sql), out.IsTerminal()))
	out.Labelled(screen.Plain, "  caution: ", sqlcaution.Of(sql))
}

// likeness is equal for outboxes that differ only in their schemas and their rows.
func likeness(o setup.Found) string {
	if o.Kind == "table" {
		return o.Table
	}
	o.Message, o.Existing = nil, ""
	if o.Empty {
		o.Problem = ""
	}
	facts := factsOf(&o, false)
	schema, name, _ := strings.Cut(o.Table, ".")
	return name + " " + o.Kind + strings.NewReplacer(schema+".", ".", "{value: "+schema+"}", "").Replace(fmt.Sprint(facts))
}

// printAlike prints only the rows of outboxes that are like the first one.
func printAlike(out *screen.Screen, first string, others []setup.Found) {
	if len(others) == 0 {
		return
	}
	var facts screen.Facts
	for _, o := range others {
		rows := cmp.Or(o.Existing, "like the first")
		if o.Plan != nil {
			rows = "the first start " + strings.Join(o.Plan.Rows(), "; ")
		}
		facts.AddAll(screen.Printable(o.Table), rows)
	}
	out.Facts(fmt.Sprintf("found %d more outboxes like %s, each with its own schema", len(others), first), facts)
}

func printFound(out *screen.Screen, o *setup.Found) {
	kinds := map[string]string{
		"event":   "an outbox of events",
		"feature": "an outbox of map features",
		"table":   "a table whose changes are published",
	}
	out.Facts("found "+o.Table+", "+kinds[o.Kind], factsOf(o, true))
}

// factsOf returns what init has found out about a table. withCounts adds how many rows the first start publishes.
func factsOf(o *setup.Found, withCounts bool) (facts screen.Facts) {
	facts.AddAll("framework", o.Framework)
	addGuesses(&facts, o)
	addSample(&facts, o)

	if p := o.Plan; p == nil {
		facts.AddAll("existing rows", o.Existing)
	} else {
		if withCounts {
			facts.AddAll("first start", p.Rows()...)
		}
		facts.AddAll("check", p.Doubts()...)
		facts.AddAll("polling then", p.Writes)
		facts.AddAll("not published", columnsText(p.Unused))
	}
	addAllowed(&facts, o.Allows)

	for _, note := range o.Notes {
		facts.AddAll("note", note)
	}
	for _, q := range o.Questions {
		facts.AddAll("question", q.Text)
	}
	return facts
}

// addGuesses adds the keys that differ from their defaults.
func addGuesses(facts *screen.Facts, o *setup.Found) {
	if o.Own {
		return
	}

	label := "guessed"
	if o.Kind == "table" {
		label = "publishes"
	}
	for _, key := range slices.Sorted(maps.Keys(o.Guessed)) {
		value := o.Guessed[key]
		facts.AddValue(label, key+": "+config.InlineYAML(value)+remarkOn(key, value))
		label = ""
	}
}

// remarkOn explains a guess that does not speak for itself.
func remarkOn(key string, value any) string {
	switch {
	case strings.HasPrefix(key, "columns.") && value == "":
		return "  # the table has no such column"
	case key == "published.pending":
		return "  # rows with one of these values will be published"
	}
	return ""
}

func columnsText(names []string) string {
	switch len(names) {
	case 0:
		return ""
	case 1:
		return "the column " + names[0]
	}
	return "the columns " + strings.Join(names, ", ")
}

// addSample adds the message of one row, or why there is none. An empty table needs no word.
func addSample(facts *screen.Facts, o *setup.Found) {
	label := "newest row"
	if o.Kind == "table" {
		label = "a row"
	} else if o.Plan != nil && o.Plan.Publish > 0 {
		label = "a row to publish"
	}

	isNoted := o.Denied && o.Kind != "table" // a note of the outbox says that its rows could not be read
	if o.Problem != "" && !o.Empty && !isNoted {
		facts.AddAll(label, o.Problem)
		label = ""
	}

	m := o.Message
	if m == nil {
		return
	}
	facts.AddValue(label, "subject "+m.Subject)
	for _, h := range m.Headers {
		facts.AddValue("", "header  "+short.Text(h.Name+": "+h.Value, shownBody))
	}

	body := "in base64: " + m.Base64
	if m.Body != nil {
		body = *m.Body
	}
	facts.AddValue("", "body    "+short.Text(body, shownBody))
}

// printMatched prints one line for each table that a pattern has chosen.
func printMatched(out *screen.Screen, tables []setup.Found) {
	var rows [][]string
	problem := ""
	for _, t := range tables {
		if t.Summary != nil {
			rows = append(rows, t.Summary)
			problem = t.Problem
		}
	}
	if rows == nil {
		return
	}

	out.Table([]string{"TABLE", "KEY", "COLUMNS", "IDENTITY", "NOTE"}, rows)
	out.Say("The first start publishes all existing rows (slot.snapshot: skip publishes none).")
	if problem != "" {
		out.Warn(problem)
	}
}

// printLeftOut prints the tables that a pattern matches, and that are not published.
func printLeftOut(out *screen.Screen, skipped []setup.Skipped) {
	skipped = slices.DeleteFunc(slices.Clone(skipped), func(s setup.Skipped) bool { return !s.Matched })
	if len(skipped) == 0 {
		return
	}

	out.Break()
	for _, s := range skipped {
		out.Labelled(screen.Doubtful, "left out  ", s.Table+": "+s.Reason)
		if s.Fix != "" {
			out.Advice(screen.Plain, "          fix: ", screen.InLine(s.Fix))
		}
		if caution := sqlcaution.Of(s.Fix); caution != "" {
			out.Labelled(screen.Plain, "      caution: ", caution)
		}
	}
}
