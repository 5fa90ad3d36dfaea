package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/short"
	"github.com/tidegate-cdc/tidegate/publish"
)

// shownBody is how many characters of a body explain prints without --full.
const shownBody = 2000

func printExplained(out *screen.Screen, x *explain.Explanation, shown int) {
	tone, label := screen.Doubtful, strings.ToUpper(x.State)
	switch x.State {
	case explain.StatePublished:
		tone = screen.Good
	case explain.StateNowhere:
		tone, label = screen.Bad, "NOT FOUND"
	case explain.StateDoneBefore:
		label = "NOT TAKEN OVER"
	}
	out.Verdict(tone, label, cmp.Or(x.Detail, "the row is "+x.State))
	var facts screen.Facts
	facts.AddValue("row", x.Table+":"+x.ID)
	if !out.IsTerminal() {
		facts.Add("state", "%s", x.State)
	}
	addFinds(&facts, x)
	addMessage(&facts, x, shown)
	out.Facts("", facts)
	if p := x.Parked; p != nil && p.State.Unresolved() {
		out.Next(fmt.Sprintf("tidegate parked show %d", p.Queue))
	}
}

// addFinds adds the stored messages, the parked row and the notes.
func addFinds(facts *screen.Facts, x *explain.Explanation) {
	for _, c := range x.Stored() {
		marks := lateText(c)
		if c == x.StoredLeft {
			marks = ", action left" + marks
		}
		facts.Add("stored", "%s sequence %d at %s, subject %s%s", c.Stream, c.Seq, render.Time(c.At), screen.Printable(c.Subject), marks)
	}
	if p := x.Parked; p != nil {
		facts.Add("parked row", "%d, %s, since %s", p.Queue, p.State, render.Time(p.ParkedAt))
	}
	for _, note := range x.Notes {
		facts.Add("note", "%s", note)
	}
}

// addMessage adds the message that the row would become now, or why there is none. shown is as in bodyText.
func addMessage(facts *screen.Facts, x *explain.Explanation, shown int) {
	switch {
	case x.IsKey:
		facts.Add("in table", "%t", x.InTable)
	case x.State == explain.StateNowhere:
	case !x.InTable:
		facts.Add("message", "unknown: the row is not in its table")
	case x.Message == nil:
		facts.Add("message", "none: %s", x.Refused)
	default:
		facts.AddAll("refused", x.Refused)
		if x.ExceedsLimit {
			facts.Add("note", "a message's size counts its body and its headers. Each attempt to publish adds its own headers to those below, so tidegate parked and a retry may report more bytes")
		}
		if x.Left != "" {
			facts.Add("left", "%s, where a message with action left is published first, Nats-Msg-Id %s%s", screen.Printable(x.Left), screen.Printable(x.MsgID), event.LeftMark)
		}
		facts.AddValue("subject", x.Message.Subject)
		for _, h := range x.Message.Headers {
			facts.AddValue("header", h.Name+": "+h.Value)
		}
		facts.AddValue("body", bodyText(x.Message.Body, shown))
		if x.LookedUp && len(x.Copies) > 0 {
			facts.Add("note", "this shows the feature as it is now; the stored message may have an earlier geometry and earlier properties")
		}
	}
}

// lateText returns the Tidegate-Late header of a stored message.
func lateText(c *publish.Message) string {
	late := c.Header.Get(event.HeaderLate)
	if late == event.LateInitial {
		return ", late: initial (the row is older than the first start)"
	}
	if late != "" {
		return ", late: " + screen.Printable(late)
	}
	return ""
}

// bodyText escapes a body, and cuts it to shown characters. 0 keeps all of it.
func bodyText(body []byte, shown int) string {
	text := screen.Printable(string(body))
	if shown == 0 || utf8.RuneCountInString(text) <= shown {
		return text
	}
	return fmt.Sprintf("%s (%d bytes: --full prints them all)", short.Text(text, shown), len(body))
}

// shownFates is how many consumers explain prints without --full.
const shownFates = 20

// fateDetail says why an event has its state for a consumer. The caller escapes it.
func fateDetail(f *consumers.Fate) string {
	detail := cmp.Or(f.Error, f.Detail)
	if f.Wait != nil {
		detail += "; " + f.Wait.String()
	}
	return detail
}

// isHeldUp reports whether tidegate consumers show says more about an event.
func isHeldUp(f consumers.Fate) bool { return f.ParkedID != 0 || f.Wait != nil }

func printFates(out *screen.Screen, x *explain.Explanation, full bool, inboxes []string) {
	var table [][]string
	for _, f := range x.Consumers {
		if full || len(table) < shownFates {
			table = append(table, []string{f.Name, f.Program(), spaced(f.State), fateDetail(&f)})
		}
	}
	if len(table) > 0 {
		out.Table([]string{"CONSUMER", "KIND", "EVENT", "DETAIL"}, table)
	}
	if more := len(x.Consumers) - len(table); more > 0 {
		out.Say("--full shows %d more.", more)
	}
	printUnseen(out, x.Unseen)
	noneFound := x.State == explain.StatePublished && len(x.Consumers)+len(x.Unseen) == 0
	if noneFound && out.IsTerminal() {
		out.Next("no consumer was found; " + otherInboxes)
	}
	if i := slices.IndexFunc(x.Consumers, isHeldUp); i >= 0 {
		out.Next(consumersCommand("show", x.Consumers[i].Name, inboxes))
	}
}
