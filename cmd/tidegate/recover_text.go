package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/operate/recovery"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// planText prints the plans of one recovery. Of a plan that replaces an earlier one, it prints only what is new.
type planText struct {
	out *screen.Screen
	yes bool // the plan is going to be carried out, so its steps are printed when they are done

	hasVerdict bool
	whyWhole   string   // waits for the verdict
	printed    []string // incidents, numbers and caveats
	published  int64    // rows that earlier lines have reported
	names      units.Tables
}

// isNew reports whether a sentence is not printed yet, and notes it as printed.
func (t *planText) isNew(sentence string) bool {
	if slices.Contains(t.printed, sentence) {
		return false
	}
	t.printed = append(t.printed, sentence)
	return true
}

// printVerdict prints what has happened, and how many rows are missing.
func (t *planText) printVerdict(r *recovery.Recovery) {
	switch {
	case r.State.Unused:
		t.out.Verdict(screen.Good, "", "There is nothing to recover: no bridge has run for this source yet.")
	case len(r.Happened) > 0:
	case r.State.Counted:
		printNoIncident(t.out, missing.SumAlike(r.Compared, &t.names))
	default:
		t.out.Verdict(screen.Plain, "", "No incident was found, but not all rows are compared yet.")
	}
	for _, i := range r.Joined(&r.State, &t.names).Happened {
		if t.isNew(i.What) {
			t.out.Verdict(screen.Bad, "", sentence(i.What))
		}
	}

	var counts []missing.Counts
	for _, o := range r.State.Outboxes {
		if r.State.Counted {
			counts = append(counts, missing.Counts{Table: o.Table, Stream: o.Stream, Missing: o.Missing, LeftOut: o.Doubtful})
		}
	}
	for _, lack := range describeLacks(counts, &t.names) {
		if t.isNew(lack) {
			t.out.Say("%s.", lack)
		}
	}
	t.hasVerdict = true
}

// describeLacks returns sentences without their full stops, which say how many rows the streams lack.
func describeLacks(tables []missing.Counts, names *units.Tables) (sentences []string) {
	var lacking []missing.Counts
	for i := range tables {
		c := &tables[i]
		if n := c.Missing + c.LeftOut; n > 0 {
			lacking = append(lacking, missing.Counts{Table: c.Table, Stream: c.Stream, Missing: n})
		}
	}
	for _, c := range missing.SumAlike(lacking, names) {
		sentences = append(sentences, fmt.Sprintf("Stream %s lacks %s of %s", c.Stream, units.Rows(c.Missing), c.Table))
	}
	return sentences
}

// printDetails prints the costs and the steps.
func (t *planText) printDetails(r *recovery.Recovery) {
	if t.whyWhole != "" {
		t.noteWhyWhole(t.whyWhole)
	}
	if t.yes && !r.Blocked() {
		printAllCosts(t.out, r.Plan, &r.State, &units.Tables{InFull: true}, t.isNew)
		t.out.HeadingOfDone("Steps:")
		return
	}

	defer printHowToListTables(t.out, &t.names)
	brief := r.Brief(&r.State).Joined(&r.State, &t.names)
	printAllCosts(t.out, brief, &r.State, &t.names, t.isNew)
	if len(brief.Steps) == 0 {
		return
	}
	printSteps(t.out, "Nothing was changed. Recovery steps:", brief.Steps)
	if r.State.Recreated {
		t.out.Say("If this is a reset in development, start afresh instead: see %s.", incident.AfreshGuide)
	}
}

// noteWhyWhole says why new events wait for the comparison of all rows. Before the verdict, it leaves that to printDetails.
func (t *planText) noteWhyWhole(why string) {
	if !t.hasVerdict {
		t.whyWhole = why
	} else if t.isNew(why) {
		printWhyWhole(t.out, why)
	}
}

func printWhyWhole(out *screen.Screen, why string) {
	out.Say("All rows are compared before new events flow, because %s.", why)
}

// flowsMeanwhile is also true if no bridge runs, because the command then runs one of its own.
const flowsMeanwhile = "New events flow while this command runs. After that they need a bridge, which you can start now"

// printMore prints what a step has added to the plan.
func printMore(out *screen.Screen, r *recovery.Recovery, more recovery.More) {
	names := &units.Tables{InFull: true}
	lacks := describeLacks(more.Tables, names)
	costs := incident.Plan{Happened: r.Happened, Lost: more.Lost, Twice: more.Twice}
	losses, checks := costs.Losses(&r.State)
	isWorse := len(lacks)+len(more.Happened)+len(losses)+len(more.Twice) > 0
	if !isWorse && len(checks) == 0 {
		return
	}

	if isWorse {
		out.Say("The comparison of all rows has shown more.")
	}
	for _, i := range more.Happened {
		out.Verdict(screen.Bad, "", sentence(i.What))
	}
	for _, lack := range lacks {
		out.Say("%s, which consumers may get after newer events.", lack)
	}
	printAllCosts(out, &costs, &r.State, names, func(string) bool { return true }) // these are further rows, even if their number is the same
	out.HeadingOfDone("Further steps:")
}

// printAllCosts prints those caveats of a plan that are wanted. Those of a plan that is carried out must name every table, because no command
// can afterwards.
func printAllCosts(out *screen.Screen, p *incident.Plan, s *incident.State, names *units.Tables, wanted func(line string) bool) {
	printCosts := func(heading string, costs []incident.Cost) {
		unwanted := func(caveat string) bool { return !wanted(heading + caveat) }
		printList(out, heading, slices.DeleteFunc(incident.Caveats(costs, names), unwanted))
	}

	losses, checks := p.Losses(s)
	printCosts("Not restored:", losses)
	printCosts("To check:", checks)
	printCosts("May arrive twice:", p.Twice)
}

// printNoIncident says how much a comparison has seen that has found nothing.
func printNoIncident(out *screen.Screen, tables []missing.Counts) {
	tone := screen.Good
	for i := range tables {
		c := &tables[i]
		sawNothing := c.Rows == 0 && c.Older > 0
		if sawNothing || c.UnknownAge > 0 {
			tone = screen.Doubtful
		}
	}
	out.Verdict(tone, "", "No incident was found, and no row that was examined is missing.")
	for i := range tables {
		c := &tables[i]
		out.Say("Examined %d of %s of %s%s.", c.Rows, units.Rows(c.Rows+c.NotCompared()), c.Table, whyNotCompared(c))
	}
}

// whyNotCompared returns the numbers of the rows that were not compared, in parentheses after a space, or "".
func whyNotCompared(c *missing.Counts) string {
	var reasons []string
	add := func(n int64, why string) {
		if n > 0 {
			reasons = append(reasons, fmt.Sprint(n, " ", why))
		}
	}
	add(c.Older-c.UnknownAge, "older than the stream")
	add(c.UnknownAge, "of unknown age")
	add(c.Unpublished, "not published yet")
	add(c.NotDue, "not due")
	add(c.DoneBefore, "not taken over")
	add(c.Excluded, "excluded")
	add(c.WithoutID, "without id")
	if len(reasons) == 0 {
		return ""
	}
	return " (left out: " + strings.Join(reasons, ", ") + ")"
}

func printSteps(out *screen.Screen, heading string, steps []incident.Step) {
	out.Heading(heading)
	for i, step := range steps {
		who := ""
		if step.ByHand {
			who = "you: "
		}
		out.Item(strconv.Itoa(i+1)+".", who+step.What)
		if step.SQL != "" {
			out.Exact(screen.Plain, "       ", pgquote.Printable(step.SQL)+";")
		}
	}
}

// printStep prints a step that is done. done is the result so far. A Repair prints nothing, because the Verify that always follows it reports the
// published rows.
func (t *planText) printStep(r *recovery.Recovery, step incident.Step, done *recovery.Result) {
	out := t.out
	switch step.Action {
	case incident.FixPublication:
		out.Done("Corrected the publication: %s", pgquote.Printable(step.SQL))
	case incident.Accept:
		out.Done("Recorded which rows may be missing")
	case incident.CreateStream:
		out.Done("%s", step.Done)
	case incident.DropSlot:
		out.Done("Dropped slot %s", r.State.SlotName)
	case incident.Replay:
		if done.KeptSlot {
			out.Done("Kept slot %s", r.State.SlotName)
		} else {
			out.Done("Created slot %s again", r.State.SlotName)
		}
		if done.Published > t.published {
			out.Done("%s", t.notePublished(done))
		}
	case incident.Verify:
		if n := done.Published - t.published; n > 0 {
			out.Done("%s; consumers may get %s after newer events", t.notePublished(done), units.Agree(n, "it", "them"))
		} else if done.Published == 0 {
			out.Done("%s", t.notePublished(done))
		}
		printVerified(out, r, done)
	case incident.DismissDeleted:
		out.Done("Ended the report of the deleted rows")
	case incident.Wait, incident.Grant, incident.AddStream, incident.Start, incident.Repair, incident.FixTable:
	}
}

// notePublished returns the sentence about the published rows that no earlier line has reported, and notes them as reported.
func (t *planText) notePublished(done *recovery.Result) string {
	rows := units.Rows(done.Published)
	if t.published > 0 {
		rows = units.Count(done.Published-t.published, "more row", "more rows")
	}
	t.published = done.Published
	return "Published " + rows + " from the outboxes"
}

func printVerified(out *screen.Screen, r *recovery.Recovery, done *recovery.Result) {
	verified := missing.SumAlike(done.Verified, &units.Tables{})
	for i := range verified {
		c := &verified[i]
		text := fmt.Sprintf("Compared %s with stream %s: %s, %d missing", c.Table, c.Stream, units.Rows(c.Rows), c.Missing)
		older := c.NotExamined - c.UnknownAge
		for _, other := range []struct {
			n    int64
			what string
		}{
			{c.Duplicated, "stored twice"},
			{c.Parked, "parked"},
			{older, units.Agree(older, "older one", "older ones") + " not examined"},
			{c.UnknownAge, "of unknown age not examined"},
		} {
			if other.n > 0 {
				text += fmt.Sprintf(", %d %s", other.n, other.what)
			}
		}
		if c.Missing > 0 {
			out.Labelled(screen.Bad, "  ✗ ", text)
		} else {
			out.Done("%s", text)
		}
	}
	for _, st := range r.State.Streams {
		if st.Consumed {
			out.Item("-", "stream "+st.Name+" is not compared, because it removes consumed messages")
		}
	}
	printRefused(out, done.Refused)
}

// printOutcome ends the output of a recovery that was carried out. left is what it has not achieved, or nil.
func printOutcome(out *screen.Screen, r *recovery.Recovery, left error) {
	var open []incident.Step
	for _, step := range r.Joined(&r.State, &units.Tables{InFull: true}).Steps {
		if step.Action == incident.FixTable || step.Action == incident.Start {
			open = append(open, step)
		}
	}
	if len(open) > 0 {
		printSteps(out, "Still to do:", open)
	}
	switch why, incomplete := errors.AsType[incompleteError](left); {
	case incomplete:
		out.Verdict(screen.Bad, "", "The recovery is not complete: "+string(why)+".")
		return
	case len(r.Happened) > 0 && len(open) == 0:
		out.Verdict(screen.Good, "", "The recovery is complete.")
	}
	if r.State.Slot == incident.Polled {
		out.Next("start the bridge with tidegate run, unless it is running")
	} else if r.State.Slot != incident.Held {
		out.Next("start the bridge with tidegate run")
	}
}
