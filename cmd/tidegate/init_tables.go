package main

import (
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/pg/sqlcaution"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

// tableNotes returns what the replica identities mean for the WAL and for messages, and which schemas are empty. It also warns of secrets.
func (s *seen) tableNotes() (notes []string) {
	var getFull, keyed []string
	for _, t := range s.Tables {
		if t.GetsFull && t.Matched {
			getFull = append(getFull, t.Name)
		}
		if !t.Full {
			keyed = append(keyed, t.Name)
		}
	}
	some := func(names []string) string {
		if len(names) == 1 {
			return names[0]
		}
		return count(len(names), "table", "tables")
	}
	if len(s.Tables) > 0 {
		notes = append(notes, "Which columns hold secrets is a guess from their names. Read tables[].columns before the first start: an event cannot be taken back.")
	}
	if getFull != nil {
		notes = append(notes, "The SQL of tidegate init --sql gives REPLICA IDENTITY FULL to "+some(getFull)+". Each update and delete then also writes "+
			"the whole old row to the WAL, with its large values. Remove the entries that you do not need before you run it.")
	}
	if keyed != nil {
		notes = append(notes, "Messages of "+some(keyed)+" have no previous, and list large values that an update has not changed in unchanged. "+
			"To get both, run ALTER TABLE ... REPLICA IDENTITY FULL. With it, a virtual generated column or a publication with a column list makes "+
			"the application's UPDATE and DELETE fail.")
	}
	for _, schema := range s.Empty {
		notes = append(notes, "Schema "+schema+" has no tables.")
	}
	return notes
}

// noTable names the tables that the patterns have left out, and returns the error that nothing remains.
func (s *seen) noTable(errs *screen.Screen) error {
	if len(s.Omitted) == 0 {
		return usage("init: there is no table in schema "+screen.Printable(strings.Join(s.Empty, ", ")), "name another schema; views cannot be published")
	}
	var all []skippedTable
	for _, t := range s.Omitted {
		all = append(all, omitted(t))
	}
	printOmitted(errs, all)
	return usage("init: every table that --table matches is left out", "apply a fix above, or name another schema")
}

func omitted(t detect.Omitted) skippedTable {
	return skippedTable{Table: t.Table, Reason: t.Reason, Fix: t.Fix, matched: true}
}

// omittedNotes returns a comment for each table that a pattern has left out.
func (r *initReport) omittedNotes() (notes []string) {
	for _, s := range r.Skipped {
		switch {
		case s.Fix != "":
			notes = append(notes, "Left out "+s.Table+": "+s.Reason+". Fix: "+sqlcaution.Append(s.Fix))
		case s.matched:
			notes = append(notes, "Left out "+s.Table+": "+s.Reason+".")
		}
	}
	return notes
}

// summaryOf returns the line of a table that a pattern has chosen, or nil for a named one.
func summaryOf(t detect.Table) []string {
	if !t.Matched {
		return nil
	}
	identity, notes := "key", t.Notes
	if t.Full {
		identity = "FULL"
	}
	if geometry := fmt.Sprint(t.Keys["geometry"]); geometry != config.NoGeometry {
		notes = append([]string{"Geometry: " + geometry + "."}, notes...)
	}
	columns, _ := t.Keys["columns"].([]string)
	return []string{t.Name, strings.Join(t.Key, ", "), fmt.Sprint(len(columns)), identity, strings.Join(notes, " ")}
}

// printMatched prints one line for each table that a pattern has chosen.
func printMatched(out *screen.Screen, tables []foundOutbox) {
	var rows [][]string
	problem := ""
	for _, t := range tables {
		if t.summary != nil {
			rows, problem = append(rows, t.summary), t.Problem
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

func printOmitted(out *screen.Screen, skipped []skippedTable) {
	skipped = slices.DeleteFunc(slices.Clone(skipped), func(s skippedTable) bool { return !s.matched })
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
