package main

import (
	"fmt"
	"io"
	"text/tabwriter"
	"unicode/utf8"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/publish"
)

// shownBody is how many characters of a body explain prints without --full.
const shownBody = 2000

func printExplained(w io.Writer, x *explain.Explanation, shown int) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintf(t, "row\t%s:%s\n", x.Table, printable([]byte(x.ID)))
	fmt.Fprintf(t, "state\t%s\n", x.State)
	if x.Detail != "" {
		fmt.Fprintf(t, "detail\t%s\n", printable([]byte(x.Detail)))
	}
	for _, c := range x.Copies {
		fmt.Fprintf(t, "stored\t%s sequence %d at %s, subject %s%s\n", c.Stream, c.Seq, render.Time(c.At), printable([]byte(c.Subject)), placeText(c))
	}
	if p := x.Parked; p != nil {
		fmt.Fprintf(t, "parked row\t%d, %s, since %s: tidegate parked show %[1]d\n", p.Queue, p.State, render.Time(p.ParkedAt))
	}
	for _, note := range x.Notes {
		fmt.Fprintf(t, "note\t%s\n", printable([]byte(note)))
	}
	switch {
	case x.IsKey:
		fmt.Fprintf(t, "in table\t%t\n", x.InTable)
	case !x.InTable:
		fmt.Fprintf(t, "message\tunknown: the row is not in its table\n")
	case x.Message == nil:
		fmt.Fprintf(t, "message\tnone: %s\n", printable([]byte(x.Refused)))
	default:
		if x.Refused != "" {
			fmt.Fprintf(t, "refused\t%s\n", printable([]byte(x.Refused)))
		}
		if x.Left != "" {
			fmt.Fprintf(t, "left\t%s, where a message with action left is published first, Nats-Msg-Id %s%s\n", printable([]byte(x.Left)), printable([]byte(x.MsgID)), event.LeftMark)
		}
		fmt.Fprintf(t, "subject\t%s\n", printable([]byte(x.Message.Subject)))
		for _, h := range x.Message.Headers {
			fmt.Fprintf(t, "header\t%s: %s\n", h.Name, printable([]byte(h.Value)))
		}
		fmt.Fprintf(t, "body\t%s\n", bodyText(x.Message.Body, shown))
	}
	return t.Flush()
}

// placeText returns the position of a stored message, and its Tidegate-Late header.
func placeText(c *publish.Message) (text string) {
	if p := c.Header.Get(event.HeaderPosition); p != "" {
		text += ", position " + printable([]byte(p))
	}
	if late := c.Header.Get(event.HeaderLate); late != "" {
		text += ", late: " + printable([]byte(late))
	}
	return text
}

func bodyText(body []byte, shown int) string {
	text := printable(body)
	if shown == 0 || utf8.RuneCountInString(text) <= shown {
		return text
	}
	return fmt.Sprintf("%s (%d bytes: --full prints them all)", cut(text, shown), len(body))
}
