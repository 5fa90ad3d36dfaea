package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
)

func printHistory(out *screen.Screen, h *explain.History, full bool, inboxes []string) {
	for n, part := range h.ByOutbox() {
		if n > 0 {
			out.Break()
		}
		printHistoryVerdict(out, part)
		for i, e := range part.Events {
			out.Facts(fmt.Sprintf("%d. %s", i+1, screen.Printable(cmp.Or(e.Type, "no event type"))), eventFacts(e, full))
		}
	}
	var facts screen.Facts
	for _, part := range h.Searched {
		facts.Add("searched", "%s", part)
	}
	for _, part := range h.NotSearched {
		facts.Add("not searched", "%s", part)
	}
	for _, note := range h.Notes {
		facts.Add("note", "%s", note)
	}
	out.Facts("", facts)
	printUnseen(out, h.Unseen)
	if next := nextForHistory(h, inboxes); next != "" {
		out.Next(next)
	}
}

// printHistoryVerdict counts the events by state, and those that a consumer has parked.
func printHistoryVerdict(out *screen.Screen, h *explain.History) {
	name := screen.Printable(h.Aggregate)
	if len(h.Events) == 0 {
		out.Verdict(screen.Bad, "NOT FOUND", "no event of "+name+" is in what was searched")
		return
	}

	var states []string
	counts, failed := map[string]int{}, 0
	for _, e := range h.Events {
		if counts[e.State] == 0 {
			states = append(states, e.State)
		}
		counts[e.State]++
		if slices.ContainsFunc(e.Consumers, func(f consumers.Fate) bool { return f.State == consumers.Parked }) {
			failed++
		}
	}

	for i, state := range states {
		states[i] = fmt.Sprintf("%d %s", counts[state], spaced(state))
	}
	text := "events of " + name + ": " + strings.Join(states, ", ")
	if failed > 0 {
		text += fmt.Sprintf("; %d parked by a consumer", failed)
	}
	if len(h.NotSearched) > 0 {
		text += "; not everything was searched"
	}

	tone := screen.Doubtful
	if counts[explain.StatePublished] == len(h.Events) && failed == 0 {
		tone = screen.Good
	}
	out.Verdict(tone, "FOUND", text)
}

func eventFacts(e *explain.Event, full bool) (facts screen.Facts) {
	row := e.Table + ":" + e.ID
	switch {
	case e.RowUnknown:
		facts.AddValue("id", e.MsgID)
	case e.InTable:
		facts.AddValue("row", row)
	default:
		facts.AddValue("row", row+" (no longer in the table)")
	}
	facts.AddAll("created", render.Time(e.CreatedAt))
	if e.State == explain.StatePublished {
		facts.Add("state", "%s", e.State)
	} else {
		facts.Add("state", "%s", strings.TrimSuffix(spaced(e.State)+": "+e.Detail, ": "))
	}
	addFinds(&facts, e.Explanation)
	for i, f := range e.Consumers {
		if i == shownFates && !full {
			facts.Add("consumer", "--full shows %d more", len(e.Consumers)-i)
			break
		}
		facts.Add("consumer", "%s (%s) %s: %s", f.Name, f.Kind, spaced(f.State), fateDetail(&f))
	}
	return facts
}

// spaced returns a state as a person writes it.
func spaced(state string) string { return strings.ReplaceAll(state, "_", " ") }

// nextForHistory returns the command for the first event that is held up, or else for the first that is in doubt, or "".
func nextForHistory(h *explain.History, inboxes []string) string {
	for _, e := range h.Events {
		if e.Parked != nil && e.Parked.State.Unresolved() {
			return fmt.Sprintf("tidegate parked show %d", e.Parked.Queue)
		}
		if i := slices.IndexFunc(e.Consumers, isHeldUp); i >= 0 {
			return consumersCommand("show", e.Consumers[i].Name, inboxes)
		}
	}
	for _, e := range h.Events {
		if e.State == explain.StateNotSearched || e.State == explain.StateUnknown {
			return withInboxURLs("tidegate explain "+shquote.Word(e.MsgID), inboxes)
		}
	}
	return ""
}

// noEvents returns the error for a history without events.
func noEvents(h *explain.History) error {
	hint := "check the type and the id, with their case. An event leaves no trace once its row is deleted and its message has expired"
	if h.Bounded {
		hint = "check the type and the id, or search everything: tidegate explain --full --timeout 10m --aggregate " + shquote.Word(h.Aggregate)
	}
	if len(h.Similar) > 0 {
		hint = "a similar aggregate has events: tidegate explain --aggregate " + shquote.Word(h.Similar[0])
	}
	return &exitcode.Error{Code: exitcode.Found, Err: fmt.Errorf("explain aggregate %s: no event found", h.Aggregate), Hint: hint}
}
