package main

import (
	"fmt"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// addVerified adds the evidence of continuous verification. An outbox with rows that were not compared keeps its own line.
func addVerified(facts *screen.Facts, all []records.Verification, names *units.Tables) {
	key := func(v records.Verification) [2]string {
		switch {
		case v.NotCompared > 0:
			return [2]string{"apart", v.Table}
		case v.Rows > 0:
			return [2]string{"found", v.Why}
		}
		return [2]string{"none", v.String()}
	}
	for _, alike := range units.Group(all, key) {
		tables := units.NameTables(names, alike, func(v records.Verification) string { return v.Table })
		facts.Add("verified", "%s: %s", tables, screen.Printable(describeVerified(alike)))
	}
}

// describeVerified adds up the rows that were found in outboxes, and gives the earliest of their times.
func describeVerified(alike []records.Verification) string {
	first := alike[0]
	if len(alike) == 1 || first.Rows == 0 {
		return first.String()
	}

	sum := records.Verification{UpTo: first.UpTo}
	for _, v := range alike {
		sum.Rows += v.Rows
		if v.UpTo.Before(sum.UpTo) {
			sum.UpTo = v.UpTo
		}
	}
	if first.Why == "" {
		return sum.String() + " or later"
	}
	return sum.String() + " or later; " + first.Why
}

// addLeftOut adds the outboxes whose filter leaves rows out.
func addLeftOut(facts *screen.Facts, all []status.LeftOut, names *units.Tables) {
	for _, alike := range units.Group(all, status.LeftOut.String) {
		tables := units.NameTables(names, alike, func(l status.LeftOut) string { return l.Table })
		facts.Add("left out", "%s: %s", tables, screen.Printable(alike[0].String()))
	}
}

// addTables adds the states of the published tables. The rows of ended snapshots are added up, and those of running ones are not.
func addTables(facts *screen.Facts, f *condition.Facts, names *units.Tables) {
	hasEnded := func(t changes.Status) bool { return t.Copy == nil && t.LastCopy != nil }
	key := func(t changes.Status) [2]string {
		if hasEnded(t) {
			return [2]string{f.TableState(t), t.LastCopy.Why}
		}
		return [2]string{f.TableState(t), t.Copied()}
	}

	for _, alike := range units.Group(f.Tables, key) {
		first := alike[0]
		snapshot := first.Copied()
		if len(alike) > 1 && hasEnded(first) {
			var rows int64
			for _, t := range alike {
				rows += t.LastCopy.Rows
			}
			snapshot = fmt.Sprintf("their last snapshots read %s in all (%s)", units.Rows(rows), first.LastCopy.Why)
		}
		tables := units.NameTables(names, alike, func(t changes.Status) string { return t.Table })
		facts.Add("table", "%s: %s", tables, strings.TrimSuffix(f.TableState(first)+", "+snapshot, ", "))
	}
}
