package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/operate/inboxes"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/publish"
)

// showAny shows the parked events of an inbox, and the position of any other consumer. An inbox without failed events gets its position too. If no
// inbox was opened, the name is looked up in NATS. If that fails as well, the first error wins, unless it says that no database has the name.
func (c *inboxCmd) showAny(cmd *cobra.Command, args []string) error {
	inboxErr := c.run(cmd, args, pgsession.Brief(), c.show)
	aboutParked := len(args) > 1 || len(c.events) > 0
	if aboutParked || c.reader == nil {
		return inboxErr
	}
	if c.inbox != nil {
		if inboxErr != nil || c.settings.json { // the JSON of an inbox lists only parked events
			return inboxErr
		}
		if _, err := c.showPosition(cmd.Context(), args[0], consumers.Inbox, consumers.Durable); err != nil {
			c.settings.out.Say("Its position in the stream is not known: %s", screen.InLine(err.Error()))
			if errors.Is(err, nats.ErrPermissionViolation) {
				c.settings.out.Next(exitcode.Hint(err))
			}
		}
		return nil
	}
	events, err := c.showPosition(cmd.Context(), args[0], consumers.Durable)
	mayBeInbox := !errors.Is(inboxErr, inboxes.ErrNotFound)
	switch {
	case err != nil && mayBeInbox:
		return inboxErr
	case err != nil || !c.settings.json:
		return err
	}
	return printJSON(cmd.OutOrStdout(), events)
}

// showPosition prints the consumers of a name, and returns the events at which they stand. Several streams may have the name.
func (c *inboxCmd) showPosition(ctx context.Context, name string, kinds ...string) ([]*consumers.Unfinished, error) {
	defer c.settings.working("reading the consumers")()
	conn, err := c.reader.Source.DialNATS(ctx, publish.Hooks{})
	if err != nil {
		return nil, errorpolicy.ToExit(errorpolicy.FromNATS(err))
	}
	defer conn.Close()
	report := c.reader.Read(ctx, conn)
	found := slices.DeleteFunc(report.Consumers, func(one *consumers.Consumer) bool { return one.Name != name || !slices.Contains(kinds, one.Kind) })
	if len(found) == 0 {
		return nil, noConsumer(name, report)
	}
	events := []*consumers.Unfinished{}
	for _, one := range found {
		first, err := c.reader.FirstUnfinished(ctx, conn, one)
		if err != nil {
			return nil, errorpolicy.ToExit(errorpolicy.FromNATS(err))
		}
		if first != nil {
			events = append(events, first)
		}
		c.printPosition(one, first, report.At)
	}
	return events, nil
}

// noConsumer returns the error for a name that the report does not list. It says that there is none only if NATS could be read.
func noConsumer(name string, report *consumers.Report) error {
	if slices.ContainsFunc(report.OnlyInNATS, func(c *consumers.Consumer) bool { return c.Name == name }) {
		return usage(fmt.Sprintf("consumer %q is reading, but its tables were not found", name), "name its database with --inbox-url")
	}
	for _, u := range report.Unseen {
		if u.Kind == consumers.Durable {
			return &exitcode.Error{Code: exitcode.NATS, Err: fmt.Errorf("look for consumer %q: %s", name, u.What), Hint: u.Hint}
		}
	}
	return usage(fmt.Sprintf("the source's streams have no consumer %q", name), "tidegate consumers lists the names, and --inbox-url adds a database")
}

func (c *inboxCmd) printPosition(one *consumers.Consumer, first *consumers.Unfinished, now time.Time) {
	out := c.settings.out
	printLevel(out, one.Level, one.Name+": "+cmp.Or(one.Problem, "it is neither late nor failing"))

	var facts screen.Facts
	row := consumerRow(one, now, true)
	for i := 1; i < len(row)-1; i++ { // name and problem are in the verdict
		facts.AddValue(strings.ToLower(consumerColumns()[i]), row[i])
	}
	addWait(&facts, one.Wait)

	next := one.Next
	if one.NextIsShow() {
		next = ""
	}
	if first != nil {
		facts.AddValue("at event", cmp.Or(first.Event, "one without an id"))
		facts.AddValue("subject", first.Subject)
		if first.Estimate {
			facts.Add("sequence", "%d; the consumer may be at a later event", first.Sequence)
		} else {
			facts.Add("sequence", "%d", first.Sequence)
		}
		explain := withInboxURLs(first.Explain, *c.urls)
		if next != "" && explain != "" {
			facts.AddValue("details", explain)
		}
		next = cmp.Or(next, explain)
	}

	out.Facts("", facts)
	if one.Advice != "" {
		out.Break()
		out.Advice(screen.Plain, "", screen.InLine(one.Advice))
	}
	out.Next(next)
}
