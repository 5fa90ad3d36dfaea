package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/operate/inboxes"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/short"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// inboxCmd holds what the subcommands of consumers share.
type inboxCmd struct {
	settings *settings
	urls     *[]string
	all, yes bool
	timeout  inboxes.Timeout

	inbox  *inboxes.Inbox
	reader *consumers.Reader
	ids    []string
	events []inboxes.Event
	// waiting holds the events that are the first of their aggregates, and have not failed. It is empty with --all.
	waiting []inboxes.Event
}

func newInboxCmds(s *settings, urls *[]string) []*cobra.Command {
	c := &inboxCmd{settings: s, urls: urls}
	show := &cobra.Command{
		Use: "show NAME [ID...]", Short: "Show the events on which a consumer is stuck", RunE: c.showAny,
		Long: "Lists the parked events of a consumer, or names the first event that it has not finished. With an ID, it prints a parked event's\n" +
			"error and payload. An ID is a number from that list, or the event's id. Write a numeric event id as schema.table:id.\n" +
			"It also lists the oldest events that wait without having failed, such as one that the application refuses. The JSON list omits those.",
	}
	retry := &cobra.Command{
		Use: "retry NAME ID... | NAME --all", Short: "Let a consumer try parked events again",
		RunE: func(cmd *cobra.Command, args []string) error { return c.run(cmd, args, pgsession.Unlimited(), c.retry) },
		Long: "Lets a consumer try parked events again, and then those that wait behind them. Fix the cause first. A stopped consumer tries them at its\n" +
			"next start. Without --timeout, the command waits beyond the default while retried events remain, the consumer moves on, and none fails.\n\n" +
			"Exit code 0: the retried events have succeeded, and the consumer has finished those behind them, or is working them off.\n" +
			"3: an event has failed, a retried one was not finished in time, or those behind them do not move.",
		PreRun: func(cmd *cobra.Command, _ []string) { c.timeout.Extend = !cmd.Flags().Changed("timeout") },
	}
	discard := &cobra.Command{
		Use: "discard NAME ID... | NAME --all", Short: "Discard parked events of a consumer: they are never applied",
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.run(cmd, args, waitsIf(c.yes, pgsession.Unlimited()), c.discard)
		},
		Long: "Deletes parked events of a consumer. They are never applied, and those that wait behind them are. Without --yes it only prints them.\n" +
			"An ID may also name a waiting event that is the next of its aggregate. --all covers only failed events.",
	}

	retry.Flags().DurationVar(&c.timeout.Duration, "timeout", 30*time.Second, "how long to wait for the outcome; 0 does not wait")
	discard.Flags().BoolVar(&c.yes, "yes", false, "discard the events")
	all := []*cobra.Command{show, retry, discard}
	for _, cmd := range all {
		addJSON(cmd)
		cmd.Args = c.parse
		if cmd != show {
			cmd.Flags().BoolVar(&c.all, "all", false, "all failed events of the consumer")
		}
	}
	return append(all, c.newForgetCmd())
}

// parse checks the arguments, and sets c.ids. retry and discard need either ids or --all, and not both.
func (c *inboxCmd) parse(cmd *cobra.Command, args []string) error {
	if len(args) == 0 {
		return usage(cmd.CommandPath()+": needs the name of a consumer", "tidegate consumers lists them")
	}
	list := consumersCommand("show", args[0], *c.urls) + " lists the events"
	c.ids = args[1:]
	if cmd.Name() != "show" && c.all == (len(c.ids) > 0) {
		return usage(cmd.CommandPath()+": needs a name, and then either the ids of events or --all", list)
	}
	return nil
}

// run reads the chosen events, and calls do if there are any. With --json it then prints c.events, as do has left them,
// even if do has failed. c.reader and c.inbox stay set afterwards, so that showAny can tell how far it came. The inbox is closed by then.
func (c *inboxCmd) run(cmd *cobra.Command, args []string, waits pgsession.Waits, do func(context.Context) error) error {
	reader, err := c.settings.consumerReader(cmd, waits, *c.urls)
	if err != nil {
		return err
	}
	c.reader = reader
	defer c.settings.working("waiting for the consumer and its database")()
	if c.inbox, err = inboxes.Open(cmd.Context(), reader, args[0]); err != nil {
		return err
	}
	defer c.inbox.Close()
	if err := c.choose(cmd.Context(), cmd.Name() == "discard"); err != nil {
		return err
	}

	if len(c.events) == 0 {
		c.printNoneFailed(cmd.Name() == "retry")
		c.listWaiting()
	} else {
		err = do(cmd.Context())
	}
	if c.settings.json {
		err = cmp.Or(printJSON(cmd.OutOrStdout(), c.events), err)
	}
	return err
}

// choose reads the events that the arguments name. strict is that of inboxes.Choose.
func (c *inboxCmd) choose(ctx context.Context, strict bool) (err error) {
	if !c.all { // These are read first, so that an event that fails meanwhile is not missed.
		if c.waiting, err = c.inbox.FirstWaiting(ctx); err != nil {
			return err
		}
	}
	failed, err := c.inbox.Parked(ctx)
	if err != nil {
		return err
	}

	if c.events, err = inboxes.Choose(failed, c.waiting, c.ids, strict); err != nil {
		return usage(fmt.Sprintf("consumer %q has %v; nothing was changed", c.inbox.Name, err),
			"write schema.table:id, or take a number from the list: "+consumersCommand("show", c.inbox.Name, *c.urls))
	}
	return nil
}

// printNoneFailed says that there is no event to choose. Events that the application has put off are in the same table, but have not failed.
func (c *inboxCmd) printNoneFailed(withWait bool) {
	out, name := c.settings.out, screen.InLine(c.inbox.Name)
	if c.inbox.Unapplied == 0 {
		out.Verdict(screen.Plain, "", "No event of "+name+" is parked.")
	} else {
		out.Verdict(screen.Plain, "", "No event of "+name+" has failed, but "+units.Count(c.inbox.Unapplied, "event waits", "events wait")+" in its table.")
	}
	if withWait {
		c.printWait()
	}
}

// printWait says that the inbox waits for its application, if it does, and what to do.
func (c *inboxCmd) printWait() {
	out, w := c.settings.out, c.inbox.Wait
	if w == nil {
		return
	}
	printLevel(out, consumers.Warn, c.inbox.Name+": "+w.Problem)
	var facts screen.Facts
	addWait(&facts, w)
	out.Facts("", facts)
	out.Break()
	out.Advice(screen.Plain, "", w.Advice())
}

// show lists c.events, which is not empty. If ids were given, it adds the payloads to them, and prints each in full.
func (c *inboxCmd) show(ctx context.Context) error {
	c.printWait()
	out, first := c.settings.out, fmt.Sprint(c.events[0].ID)
	next := "once the cause is fixed: " + consumersCommand("retry", c.inbox.Name, *c.urls, first)
	if c.inbox.RetryDenied(ctx) {
		next = "once the cause is fixed: " + consumersCommand("retry", c.inbox.Name, nil, first) + " --inbox-url URL # of a role that may write the consumer's tables"
	}
	if len(c.ids) == 0 {
		printInboxEvents(out, c.events)
		if explain := c.reader.ExplainCommand(c.events[0].Event, ""); explain != "" {
			out.Break()
			out.Advice(screen.Plain, "About event "+first+": ", withInboxURLs(explain, *c.urls))
		}
		c.listWaiting()
		out.Next("add an ID to see its payload; " + next)
		return nil
	}

	for i := range c.events {
		e := &c.events[i]
		if err := c.inbox.ReadBody(ctx, e); err != nil {
			return err
		}
		out.Facts("", inboxEventFacts(e))
	}
	if e := &c.events[0]; e.NotFailed {
		next = c.adviceForWaiting(e)
	}
	out.Next(next)
	return nil
}

func inboxEventFacts(e *inboxes.Event) (facts screen.Facts) {
	facts.Add("id", "%d", e.ID)
	facts.AddValue("event", e.Event)
	facts.AddValue("subject", e.Subject)

	later := units.Count(e.Waiting, "later event", "later events")
	if e.NotFailed {
		facts.Add("waiting", "since %s, with %s of its aggregate; it has not failed", render.Time(e.ParkedAt), later)
	} else {
		facts.Add("parked", "since %s, %s; next attempt: %s", render.Time(e.ParkedAt), pastAttempts(e), nextAttempt(e))
		facts.Add("waiting", "%s of its aggregate", later)
		facts.AddValue("error", e.Error)
	}

	facts.AddValue("body", bodyText(e.Body, 0))
	return facts
}

// pastAttempts says how often an event has failed. A request that broke off, or was refused, need not count.
func pastAttempts(e *inboxes.Event) string {
	if e.Attempts == 0 {
		return "without using up an attempt"
	}
	return "after " + units.Count(e.Attempts, "attempt", "attempts")
}

func nextAttempt(e *inboxes.Event) string {
	switch {
	case e.RetryAt == nil:
		return "on retry"
	case e.RetryAt.Sub(e.ReadAt) < time.Second: // Its request may be under way.
		return "now"
	}
	return "in " + age(e.RetryAt.Sub(e.ReadAt))
}

func printInboxEvents(out *screen.Screen, events []inboxes.Event) {
	var table [][]string
	for _, e := range events {
		problem := short.Text(e.Error, 200)
		if e.NotFailed {
			problem = "none: it is waiting, and has not failed"
		}
		table = append(table, []string{
			fmt.Sprint(e.ID), shortAggregate(&e), age(e.ReadAt.Sub(e.ParkedAt)), fmt.Sprint(e.Attempts), nextAttempt(&e), fmt.Sprint(e.Waiting), problem,
		})
	}
	out.Table([]string{"ID", "AGGREGATE", "AGE", "ATTEMPTS", "NEXT", "WAITING", "ERROR"}, table)
}

func shortAggregate(e *inboxes.Event) string {
	parts := strings.SplitN(e.Aggregate, "/", 3) // source, table, and the aggregate
	return short.Text(parts[len(parts)-1], 60)
}

func (c *inboxCmd) with(outcome string) []inboxes.Event {
	return slices.DeleteFunc(slices.Clone(c.events), func(e inboxes.Event) bool { return e.Outcome != outcome })
}

// retry retries c.events, and prints the outcome. It appends the successors that have failed to c.events, for the JSON. The exit code is 3 if an
// event has failed or is not finished. Unfinished events are no error with --timeout 0, or if they are only successors that the consumer is
// working off.
func (c *inboxCmd) retry(ctx context.Context) error {
	if err := c.refuseRetryOfWaiting(); err != nil {
		return err
	}

	later, err := c.inbox.Retry(ctx, c.events, c.timeout)
	if err != nil {
		return err
	}
	out := c.settings.out
	again := c.with(inboxes.Failed)
	requested := len(c.with(inboxes.Requested))
	open := requested + later.Untried
	c.events = append(c.events, later.Failed...)
	failed := c.with(inboxes.Failed)
	if later.Draining && len(failed)+requested == 0 {
		out.Verdict(screen.Good, "", units.Count(len(c.events), "event is", "events are")+" no longer parked.")
		out.Say("The consumer is working off %s. None has failed so far.", units.Count(later.Untried, "later event", "later events"))
		out.Next(withInboxURLs("tidegate consumers", *c.urls))
		return nil
	}

	tone := screen.Good
	if len(failed)+open > 0 {
		tone = screen.Plain
	}
	if n := len(c.with(inboxes.Finished)); n > 0 {
		out.Verdict(tone, "", units.Count(n, "event is", "events are")+" no longer parked.")
	}
	if len(again) > 0 {
		out.Verdict(screen.Bad, "", units.Count(len(again), "event has", "events have")+" failed again.")
	}
	if len(later.Failed) > 0 {
		out.Verdict(screen.Bad, "", units.Count(len(later.Failed), "later event has", "later events have")+" failed, so the aggregate is still held up.")
	}
	if open > 0 {
		out.Verdict(screen.Doubtful, "", units.Count(open, "event is", "events are")+" due, but not finished yet.")
		c.printWait()
	}
	found := &exitcode.Error{Code: exitcode.Found, Err: errors.New("consumers retry: events are still parked")}
	switch {
	case len(failed) > 0:
		printInboxEvents(out, failed)
		found.Hint = "fix the cause and retry, or give the event up: " + consumersCommand("discard", c.inbox.Name, *c.urls, fmt.Sprint(failed[0].ID))
	case open == 0 || c.timeout.Duration == 0:
		return nil
	case later.Draining:
		found.Hint = "the consumer is working them off, and none has failed so far; " + consumersCommand("show", c.inbox.Name, *c.urls) + " shows the outcome later"
	case c.inbox.Running:
		found.Hint = consumersCommand("show", c.inbox.Name, *c.urls) + " shows the outcome later"
	default:
		found.Hint = "start the consumer, which is not running"
	}
	return c.settings.conclude(found)
}

func (c *inboxCmd) discard(ctx context.Context) error {
	if !c.yes {
		printInboxEvents(c.settings.out, c.events)
		return usage("consumers discard: nothing was changed", "if these events are never to be applied, repeat the command with --yes")
	}

	out := c.settings.out
	err := c.inbox.Discard(ctx, c.events, func(e *inboxes.Event) {
		out.Say("Event %d is being sent to the application. Waiting for the answer, at most for the --timeout of tidegate deliver.", e.ID)
	})
	if err != nil {
		return err
	}

	out.Verdict(screen.Good, "", "Discarded "+units.Count(len(c.with(inboxes.Discarded)), "event", "events")+".")
	if n := len(c.with(inboxes.Finished)); n > 0 {
		out.Verdict(screen.Doubtful, "", units.Count(n, "event was", "events were")+" no longer parked: applied meanwhile, unless another command came first.")
	}
	for _, e := range c.events {
		if e.MayBeApplied {
			out.Verdict(screen.Doubtful, "", fmt.Sprintf("Event %d was being sent. If that request got no answer, the application may have applied it, or may still do so.", e.ID))
		}
	}
	return nil
}
