package main

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

func toneOf(level slotmonitor.Level) screen.Tone {
	switch {
	case level.Bad():
		return screen.Bad
	case level == slotmonitor.Warn:
		return screen.Doubtful
	}
	return screen.Good
}

// advisedCommand matches the commands in a step that must read the same configuration as tidegate status.
var advisedCommand = regexp.MustCompile(`tidegate (run|doctor|recover|parked|verify)\b( --(yes|all|repair|dismiss)\b)*`)

// printStatus prints the findings, the most urgent first, then the facts, and the step of the first finding that has one. Findings of level ok are
// left out, except a drift, which is shown as a warning. flags is the result of givenConfig, and is added to the advised commands.
func printStatus(out *screen.Screen, st *status.Summary, listen, flags string, tablesSaved bool) {
	f, findings := &st.Facts, condition.ByUrgency(&st.Facts)
	findings = slices.DeleteFunc(findings, func(found condition.Finding) bool {
		return found.Level == slotmonitor.OK && found.Kind != condition.Drift
	})
	names := &units.Tables{}
	printFindings(out, condition.JoinTables(findings, names))
	readers := cmp.Or(st.Consumers, &consumers.Digest{})
	printConsumersInTrouble(out, readers)
	if len(findings) == 0 && f.Bridge != nil {
		out.Verdict(screen.Good, "OK", condition.Healthy(f)+".")
	}

	var facts screen.Facts
	if !out.IsTerminal() {
		facts.Add("level", "%s", strings.ToUpper(string(st.Level)))
	}
	addBacklog(&facts, f)
	if b := f.Backlog; b != nil && b.SlowedBy != "" {
		facts.Add("slowed by", "%s", screen.Printable(b.SlowedBy))
	}
	if f.Slot != nil {
		addSlot(&facts, f, findings)
	} else if f.Server != nil {
		addOtherSlots(&facts, f.Server)
	}
	if f.Server != nil && f.Server.ArchiverUnknown != "" {
		facts.Add("archiving", "not checked: %s", f.Server.ArchiverUnknown)
	}
	addBridge(&facts, f, listen)
	addConsumers(&facts, readers)

	if !f.Config.Polls() { // with polling, each is a finding
		for _, lock := range f.Locks {
			facts.Add("locked", "%s", screen.Printable(lock.Text))
		}
	}
	addVerified(&facts, st.Verified, names)
	if f.CapturesUnknown != "" && f.PostgresErr == nil {
		facts.Add("captures", "not checked: %s", screen.Printable(screen.Cause(f.CapturesUnknown)))
	}
	for _, why := range st.Uncounted {
		facts.Add("unsent", "%s", screen.Printable(why))
	}
	for _, u := range st.Skipped {
		facts.Add("skipped", "%s, %s. If they are needed: %s", u.What, u.Why, u.Command)
	}
	addLeftOut(&facts, st.LeftOut, names)
	if tablesSaved {
		facts.Add("tables", "as the bridge last saved them")
	}
	addTables(&facts, f, names)
	out.Facts("", facts)
	printHowToListTables(out, names)

	if i := slices.IndexFunc(findings, func(found condition.Finding) bool { return found.Next() != "" }); i >= 0 {
		out.Next(advisedCommand.ReplaceAllStringFunc(findings[i].Next(), func(command string) string { return command + flags }))
	} else if readers.InTrouble > 0 {
		out.Next("tidegate consumers" + flags)
	}
}

// printFindings prints findings with their causes. A title that many of them have stands once, above all their causes.
func printFindings(out *screen.Screen, findings []condition.Finding) {
	headline := func(found condition.Finding) [2]string { return [2]string{string(found.Level), found.Title} }
	for _, alike := range units.Group(findings, headline) {
		level := alike[0].Level
		if level == slotmonitor.OK {
			level = slotmonitor.Warn
		}
		label := strings.ToUpper(string(level))
		out.Verdict(toneOf(level), label, alike[0].Title+".")
		for _, found := range alike {
			if why := whyOf(found); why != "" {
				out.Labelled(screen.Plain, strings.Repeat(" ", len(label)+2), why)
			}
		}
	}
}

// whyOf returns the cause of a finding, and for how long it has lasted.
func whyOf(found condition.Finding) string {
	if found.Since.IsZero() {
		return found.Why
	}
	return found.Why + " (for " + units.Span(time.Since(found.Since).Round(time.Second)) + ")"
}

func addBacklog(facts *screen.Facts, f *condition.Facts) {
	b := f.Unpublished()
	switch {
	case b == nil:
		return
	case !b.Rows.Known():
		facts.Add("unpublished", "not known: %s", screen.Cause(b.Why))
		return
	}
	text := units.Rows(int64(b.Rows))
	if b.More {
		text = "more than " + text
	} else if b.Rows > 0 && f.Slot != nil { // published rows count until their WAL is confirmed
		text = "at most " + text
	}
	if b.Rows > 0 && b.Age > 0 {
		text += ", the oldest for " + b.LongestWait().Span("")
	}
	if len(f.Unread) > 0 {
		text += ", in the outboxes that can be read"
	} else if b.Why != "" {
		text += ", in the outboxes that are not locked"
	}
	facts.Add("unpublished", "%s", text)
	if b.MoreNotDue {
		facts.Add("not due", "more than %s", units.Rows(b.NotDue))
	} else if b.NotDue > 0 {
		facts.Add("not due", "%s", units.Rows(b.NotDue))
	}
}

// addSlot adds the facts of a slot, and the causes of retained WAL that the findings do not name.
func addSlot(facts *screen.Facts, f *condition.Facts, findings []condition.Finding) {
	r := f.Slot
	if r.Exists && r.Level != slotmonitor.Lost {
		facts.Add("retained WAL", "%s, %s", units.Size(r.Retained), roomText(f))
		facts.Add("growth", "%s", growthText(r))
	}
	facts.Add("spill files", "%s", r.Spill.Text())
	facts.Add("slot", "%s, %s", r.Slot, slotText(r))
	for _, c := range r.Causes {
		named := slices.ContainsFunc(findings, func(f condition.Finding) bool { return strings.Contains(f.Why, c.Text) })
		if !named && c.Kind != slotmonitor.CauseBridgeDown && c.Kind != slotmonitor.CauseNATSDown {
			facts.Add("cause", "%s", screen.Cause(c.Text))
		}
	}
}

// roomText says how much of its limit the slot has used. While others fill the disk, it leaves out a share that would reassure.
func roomText(f *condition.Facts) string {
	if condition.RoomMisleads(f.Slot, f.Server, f.Limits) {
		return "without the WAL that others retain"
	}
	return f.Slot.LimitText()
}

// addOtherSlots adds the slots for which a monitor may have alerted. A single look does not show whether they move.
func addOtherSlots(facts *screen.Facts, server *slotmonitor.Server) {
	for _, r := range server.OtherSlots {
		if r.Retained > condition.StalledBytes && r.Level != slotmonitor.Lost {
			facts.Add("other slot", "%s retains %s of WAL", r.Slot, units.Size(r.Retained))
		}
	}
}

func slotText(r *slotmonitor.Report) string {
	switch {
	case !r.Exists:
		return "does not exist"
	case r.Level == slotmonitor.Lost:
		return "lost"
	case r.Holder != nil && r.Holder.Address != "":
		return fmt.Sprintf("read by pid %d from %s", r.Holder.PID, r.Holder.Address)
	case r.Holder != nil:
		return fmt.Sprintf("read by pid %d", r.Holder.PID)
	case r.Inactive.Known():
		return "not read for " + r.Inactive.Span("")
	}
	return "not being read"
}

// growthText returns growth rates, each with the time over which it was measured. That is shorter than the window at first. It returns ""
// unless the slot is in trouble, because the retained WAL of a healthy one rises and falls all the time. WAL is written in bursts, so it also
// returns "" for the second that tidegate status measures by itself.
func growthText(r *slotmonitor.Report) string {
	const leastWatched = 30 * time.Second
	if r.Level == slotmonitor.OK || !r.Growth5m.Known() || r.Watched.Duration() < leastWatched {
		return ""
	}
	text := fmt.Sprintf("%s/s over %s", units.Size(r.Growth5m), units.Span(min(r.Watched.Duration(), 5*time.Minute)))
	if r.Growth1h.Known() && r.Watched.Duration() > 5*time.Minute {
		text += fmt.Sprintf(", %s/s over %s", units.Size(r.Growth1h), units.Span(r.Watched.Duration()))
	}
	if r.Forecast().Known() {
		text += "; full in " + r.ETA.Span("")
	}
	return text
}

func addBridge(facts *screen.Facts, f *condition.Facts, listen string) {
	b := f.Bridge
	if b == nil {
		facts.Add("bridge", "no answer at %s", listen)
		return
	}
	facts.Add("bridge", "%s", b.RoleText())
	if b.Role == string(health.RoleActive) && b.Rate >= 1 {
		facts.Add("publishing", "%s rows per second", b.Rate.Count())
	}
	if b.Rows > 0 {
		facts.Add("in flight", "%s, %s of %s", units.Rows(b.Rows), units.Size(b.Bytes), units.Size(b.Budget))
	}
	if b.HotRows > 1 {
		facts.Add("", "%d of them belong to one aggregate", b.HotRows)
	}
	parked := units.Rows(b.Parked - b.Waiting)
	if b.Waiting > 0 {
		parked += fmt.Sprintf(", and %d waiting", b.Waiting)
	}
	if f.ParkedUnknown != "" {
		parked = "not known"
	}
	facts.Add("parked", "%s", parked)
}

// printReady prints whether a bridge is ready, and its problems.
func printReady(out *screen.Screen, b *slotmonitor.Bridge) {
	if b.Ready {
		out.Verdict(screen.Good, "", "The bridge is ready.")
	} else {
		out.Verdict(screen.Bad, "", "The bridge is not ready.")
	}
	var facts screen.Facts
	facts.Add("bridge", "%s", b.RoleText())
	for _, p := range slices.Concat(b.Problems, b.Degraded) {
		facts.Add("", "%s: %s (for %s)", p.What, cmp.Or(screen.Cause(p.Why), "no reason given"), units.Span(time.Since(p.Since)))
	}
	out.Facts("", facts)
}
