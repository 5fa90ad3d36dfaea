package main

import (
	"fmt"

	"github.com/tidegate-cdc/tidegate/internal/operate/inboxes"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/short"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// maxWaitingShown limits the list of waiting events, because a backlog can have thousands of aggregates.
const maxWaitingShown = 20

// listWaiting prints the oldest events that are the first of their aggregates, and have not failed.
func (c *inboxCmd) listWaiting() {
	if len(c.waiting) == 0 {
		return
	}
	out := c.settings.out
	shown := c.waiting[:min(len(c.waiting), maxWaitingShown)]

	out.Say("These events are waiting, and have not failed. Each is the next one of its aggregate.")
	printWaitingEvents(out, shown)
	if more := len(c.waiting) - len(shown); more > 0 {
		out.Say("%s not listed.", units.Count(more, "newer one is", "newer ones are"))
	}

	out.Break()
	out.Advice(screen.Plain, "", "Only if the application will never accept one of them: "+consumersCommand("discard", c.inbox.Name, *c.urls, "ID"))
}

func printWaitingEvents(out *screen.Screen, events []inboxes.Event) {
	var table [][]string
	for _, e := range events {
		table = append(table, []string{fmt.Sprint(e.ID), shortAggregate(&e), age(e.ReadAt.Sub(e.ParkedAt)), fmt.Sprint(e.Waiting), short.Text(e.Event, 200)})
	}
	out.Table([]string{"ID", "AGGREGATE", "AGE", "WAITING", "EVENT"}, table)
}

// adviceForWaiting returns what an operator can do about an event that has not failed.
func (c *inboxCmd) adviceForWaiting(e *inboxes.Event) string {
	discard := consumersCommand("discard", c.inbox.Name, *c.urls, fmt.Sprint(e.ID))
	return "a running consumer tries it by itself. Only if the application will never accept it: " + discard
}

// refuseRetryOfWaiting returns an error if a chosen event has not failed.
func (c *inboxCmd) refuseRetryOfWaiting() error {
	for _, e := range c.events {
		if e.NotFailed {
			return usage(fmt.Sprintf("consumers retry: event %d is waiting, and has not failed; nothing was changed", e.ID), c.adviceForWaiting(&e))
		}
	}
	return nil
}
