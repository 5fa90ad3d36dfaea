package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// printText prints the result. The verdict is about the state after a repair; counts and findings are from before it.
func (f *verifyFlags) printText(r *verify.Repaired, kept *findings) {
	out, repaired := f.settings.out, r.After != r.Before
	if repaired {
		out.Verdict(screen.Plain, "", fmt.Sprintf("Published %s; %d still missing.", units.Rows(r.Published.Rows), r.After.Missing()))
	}
	names := &units.Tables{}
	f.printVerdict(r, names)
	compared := missing.SumAlike(r.Before.Tables, names)
	for i := range compared {
		c := &compared[i]
		heading := fmt.Sprintf("Compared %s (%s) with stream %s (%s)", c.Table, units.Rows(c.Rows), c.Stream, units.Count(c.Messages, "message", "messages"))
		if repaired {
			heading = fmt.Sprintf("Before the repair, %s had %s, and stream %s had %s",
				c.Table, units.Rows(c.Rows), c.Stream, units.Count(c.Messages, "message", "messages"))
		}
		out.Facts(heading, f.countsOf(c))
	}

	allRepaired := repaired && r.After.Clean()
	if len(kept.kept) > 0 && (*f.list || !allRepaired) {
		out.Break()
		for _, one := range kept.kept {
			out.Exact(screen.Plain, string(one.Kind)+": ", findingText(one))
		}
	}
	printRefused(out, r.Published.Refused)
	if repaired || f.dryRun {
		printCaveats(out, ofMissingRows(f.noLeft, r.Before))
	}
	f.printLeftOut(names)
	printHowToListTables(out, names)
	if r.ClosedGap {
		out.Say("Closed the gap, and dismissed %s. Rows that were deleted before the repair are lost, if there were any.", units.Rows(r.After.LeftOut()))
	} else if gap := f.gap(); gap != nil {
		out.Say("A gap is open: %s.", gap)
	} else if f.late == "replay" {
		out.Say(deletedAreLost)
	}
}

func (f *verifyFlags) printVerdict(r *verify.Repaired, names *units.Tables) {
	out, all := f.settings.out, sum(r.After)
	if !r.After.Clean() {
		out.Verdict(screen.Bad, "", faultsOf(r.After))
	}
	if all.LeftOut > 0 && !r.ClosedGap && r.After.Clean() {
		out.Verdict(screen.Bad, "", "The streams lack "+describeDoubtful(all.LeftOut)+".")
	}
	printUnknownAge(out, r.After.Tables, names)
	printFailures(out, f.failures.All, names)
	f.printDropped(names)
	if r.After.Clean() && all.Suspect == "" && !f.failures.Any() {
		f.printClean(&all, f.verdict(r))
	}
	if n := all.NotCompared(); n > all.UnknownAge && all.Rows > 0 {
		out.Say("%s not compared; the counts below say why.", units.Count(n, "row was", "rows were"))
	}
}

// printFailures says which outboxes could not be compared, and why.
func printFailures(out *screen.Screen, failures []verify.Failure, names *units.Tables) {
	cause := func(one verify.Failure) string { return screen.Printable(screen.Cause(one.Err.Error())) }
	for _, alike := range units.Group(failures, cause) {
		tables := units.NameTables(names, alike, func(one verify.Failure) string { return screen.Printable(one.Table) })
		subject := fmt.Sprintf(units.Agree(len(alike), "Outbox %s was", "%s were"), tables)
		out.Verdict(screen.Bad, "", subject+" not compared: "+cause(alike[0]))
	}
}

// describeDoubtful names n rows of a gap. The stream cannot show whether they were published.
func describeDoubtful(n int64) string {
	return units.Rows(n) + " that may never have been published, or whose " + units.Agree(n, "message has", "messages have") + " expired"
}

// printUnknownAge says of which tables rows were not compared although they may be recent.
func printUnknownAge(out *screen.Screen, tables []missing.Counts, names *units.Tables) {
	tables = missing.SumAlike(tables, names)
	for i := range tables {
		c := &tables[i]
		text := fmt.Sprintf("Not compared: %s of %s without a message, whose age nothing shows.", units.Rows(c.UnknownAge), c.Table)
		if c.Suspect != "" {
			out.Verdict(screen.Bad, "", text+units.Agree(c.UnknownAge, " It seems", " Some seem")+" to be lost, because "+c.Suspect+".")
		} else if c.UnknownAge > 0 {
			out.Verdict(screen.Doubtful, "", text+units.Agree(c.UnknownAge, " It", " They")+" may be skipped, expired or lost.")
		}
	}
}

// printClean says what a comparison without a fault has shown. That is good news only if the verdict is nil.
func (f *verifyFlags) printClean(all *missing.Counts, verdict error) {
	out, tone := f.settings.out, screen.Good
	if verdict != nil {
		tone = screen.Doubtful
	}
	which, how := "Every row", "stored once, in order"
	if len(f.leftOut)+len(f.dropped) > 0 || all.NotCompared()+all.LeftOut+all.Parked > 0 {
		which += " that was checked"
	}
	if f.polls || all.Republished > 0 {
		how = "stored once"
	}
	switch {
	case all.Rows > 0:
		out.Verdict(tone, "", which+" is "+how+".")
	case f.selects() && all.NotCompared()+all.Parked == 0:
		f.printNoMatch(out, "nothing was compared")
	default:
		out.Verdict(screen.Doubtful, "", "No row was compared.")
	}
	if all.Republished > 0 {
		out.Say("A repair or a replay has published %s late, so consumers may get %s after newer events.",
			units.Count(all.Republished, "message", "messages"), units.Agree(all.Republished, "it", "them"))
	}
	if all.Parked > 0 {
		out.Say("But %s not published. The bridge has parked %[2]s, and does not retry %[2]s by itself; or you have discarded %[2]s.",
			units.Count(all.Parked, "row is", "rows are"), units.Agree(all.Parked, "it", "them"))
	}
}

// sum returns the counts of all tables.
func sum(found *missing.Found) (all missing.Counts) {
	for i := range found.Tables {
		all.Add(&found.Tables[i])
	}
	return all
}

func faultsOf(found *missing.Found) string {
	var sentences []string
	add := func(n int64, one, many string) {
		if n > 0 {
			sentences = append(sentences, units.Count(n, one, many))
		}
	}
	all := sum(found)
	add(all.Missing, "row is missing from its stream.", "rows are missing from their stream.")
	add(all.Extra, "message has no row.", "messages have no row.")
	add(all.Duplicated, "row is stored twice.", "rows are stored twice.")
	add(all.OutOfOrder, "message is out of order.", "messages are out of order.")
	return strings.Join(sentences, " ")
}

func findingText(one missing.Finding) string {
	text := screen.Printable(one.Table) + ":" + screen.Printable(one.ID)
	if one.Seq != 0 {
		text += fmt.Sprintf(", sequence %d of %s", one.Seq, one.Stream)
	}
	if one.First != 0 {
		text += fmt.Sprintf(", after sequence %d", one.First)
	}
	return text
}

// printRefused prints the rows that could not be published, with the reason of each.
func printRefused(out *screen.Screen, refused map[string]string) {
	if len(refused) > 0 {
		out.Break()
	}
	for _, row := range slices.Sorted(maps.Keys(refused)) {
		out.Labelled(screen.Bad, "refused: ", screen.Printable(row)+": "+parking.Readable(refused[row]))
	}
}

func (f *verifyFlags) printLeftOut(names *units.Tables) {
	isTable := func(name string) bool { return slices.Contains(f.tables, name) }
	for _, alike := range units.Group(f.leftOut, isTable) {
		why := "the application deletes " + units.Agree(len(alike), "its", "their") + " rows (rows: deleted), so missing events cannot be found or published"
		if isTable(alike[0]) {
			why = "a table keeps no history; the bridge takes a snapshot of it after a lost slot, and when you run tidegate snapshot"
		}
		f.settings.out.Say("left out: %s: %s", names.Name(alike), why)
	}
	for _, note := range f.zones { // a wrong zone leaves rows out too
		f.settings.out.Say("%s", note)
	}
}

// countsOf returns the four kinds of fault, and the other counts of a table that are not zero.
func (f *verifyFlags) countsOf(c *missing.Counts) (facts screen.Facts) {
	facts.Add("missing", "%d", c.Missing)
	facts.Add("extra", "%d", c.Extra)
	facts.Add("duplicated", "%d", c.Duplicated)
	if f.polls {
		facts.Add("out of order", "not checked with polling")
	} else {
		facts.Add("out of order", "%d", c.OutOfOrder)
	}
	add := func(label string, n int64, note string) {
		if n > 0 {
			facts.Add(label, "%d (%s)", n, note)
		}
	}
	them := func(n int64) string { return units.Agree(n, "it", "them") }

	add("parked", c.Parked, "tidegate parked lists "+them(c.Parked)+", and says what to do; --state discarded lists the others")
	add("unpublished", c.Unpublished, "the bridge has not published "+them(c.Unpublished)+" yet: tidegate status shows why")
	add("not due", c.NotDue, units.Agree(c.NotDue, "it waits for its", "they wait for their")+" time, which is in the column of outboxes[].due")
	add("late", c.Late, describeLate(c))
	add("redelivered", c.Redelivered, "published again on request, by replay --redeliver")
	add("superseded", c.Superseded, "the stream keeps only the newest messages of a subject")
	add("older", c.Older-c.UnknownAge, "older than the stream's first message, so not checked; --all checks "+them(c.Older-c.UnknownAge))
	add("unknown age", c.UnknownAge, "without a message, and not checked; --all checks "+them(c.UnknownAge)+". tidegate doctor says which column the table lacks")
	add("left out", c.LeftOut, "outside the selection and not in the stream; "+units.Agree(c.LeftOut, "it", "they")+" may never have been published")
	add("not taken over", c.DoneBefore, "further rows, which were already marked as sent or failed when tidegate first started. It never publishes them; tidegate explain ID shows one")
	add("excluded", c.Excluded, "outside outboxes[].only, or neither pending nor done, so not checked")
	add("row deleted", c.BeforeTable, "messages that are older than the table's oldest row, so not checked")
	add("without id", c.WithoutID, units.Agree(c.WithoutID, "its id is NULL, so it", "their id is NULL, so they")+" cannot be published")
	return facts
}

// describeLate explains the number of late messages. The verdict counts only those of a repair or a replay, so it names both parts.
func describeLate(c *missing.Counts) string {
	const note = "marked Tidegate-Late: newer events may have come first"
	if released := c.Late - c.Republished; released > 0 && c.Republished > 0 {
		return fmt.Sprintf("%d from a repair or a replay, and %d from parked rows; %s", c.Republished, released, note)
	}
	return note
}

// printCaveats prints costs as sentences. They name every table, because --json does not have them.
func printCaveats(out *screen.Screen, costs []incident.Cost) {
	for _, caveat := range incident.Caveats(costs, &units.Tables{InFull: true}) {
		out.Say("%s", sentence(caveat))
	}
}

// ofMissingRows returns the costs of the tables that have missing rows.
func ofMissingRows(costs []incident.Cost, found *missing.Found) (kept []incident.Cost) {
	for _, c := range costs {
		if slices.ContainsFunc(found.Tables, func(t missing.Counts) bool { return t.Table == c.Table && t.Missing > 0 }) {
			kept = append(kept, c)
		}
	}
	return kept
}
