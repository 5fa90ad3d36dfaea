package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/operate/inboxes"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// alertMemoryDays is how long the alert rules go by the last metrics of a consumer that no bridge sees.
const alertMemoryDays = 14

// lingeringAlerts holds the alerts that fire in that time. Prometheus cannot tell a retired consumer from one that has crashed.
var lingeringAlerts = []string{"TidegateConsumerStalled", "TidegateUnreadEventsAgeing", "TidegateUnreadEventsExpiring"}

func (c *inboxCmd) newForgetCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use: "forget NAME", Short: "Remove a retired consumer from the list and the bridge's metrics", RunE: c.forget,
		Long: "Deletes the position and the parked events of a retired consumer, and keeps its processed ids. It refuses a running one.\n" +
			"If alerts can still come, it says how to silence them. To remove a consumer of kind jetstream, use nats consumer rm.",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 {
				return usage(cmd.CommandPath()+": needs the name of one consumer", "tidegate consumers lists them")
			}
			return nil
		},
	}
	cmd.Flags().BoolVar(&c.yes, "yes", false, "forget the consumer")
	addJSON(cmd)
	return cmd
}

func (c *inboxCmd) forget(cmd *cobra.Command, args []string) error {
	reader, err := c.settings.consumerReader(cmd, waitsIf(c.yes, pgsession.Unlimited()), *c.urls)
	if err != nil {
		return err
	}
	in, err := inboxes.Open(cmd.Context(), reader, args[0])
	if err != nil {
		return err
	}
	defer in.Close()
	if err := in.RequireStopped(); err != nil {
		return err
	}
	out := c.settings.out
	name := screen.InLine(in.Name + " in database " + in.Database)
	if !c.yes {
		out.Say("This would delete the position of consumer %s, and discard %s.",
			name, units.Count(in.Unapplied, "parked or waiting event", "parked or waiting events"))
		return usage("consumers forget: nothing was changed", "if the consumer will not run again, repeat the command with --yes")
	}

	alerts := []string{}
	if !in.SeenByBridge(cmd.Context()) {
		alerts = lingeringAlerts
	}
	discarded, err := in.Forget(cmd.Context())
	if err != nil {
		return err
	}
	if c.settings.json {
		return printJSON(cmd.OutOrStdout(), map[string]any{"name": in.Name, "discarded": discarded, "alerts_to_silence": alerts})
	}
	out.Verdict(screen.Good, "", "Forgot consumer "+name+", and discarded "+units.Count(discarded, "event", "events")+".")
	out.Say("Its rows in tidegate_inbox.processed and tidegate_inbox.version stay, so that it applies nothing twice if it starts again. You may delete them.")
	if len(alerts) > 0 {
		printSilence(out, in, alerts)
	}
	return nil
}

// printSilence says which alerts a forgotten consumer will raise, and how to silence them.
func printSilence(out *screen.Screen, in *inboxes.Inbox, alerts []string) {
	out.Say("The bridge does not see this consumer's tables, so Prometheus cannot know that it is retired.")
	out.Say("If Prometheus has scraped the consumer itself, expect these alerts until %d days after its stop: %s.", alertMemoryDays, strings.Join(alerts, ", "))
	out.Say("Silence them in Alertmanager. End the silence if you use the name again.")

	matcher := func(label, value string) string { return shquote.Word(fmt.Sprintf("%s%q", label, value)) }
	out.Next(screen.InLine(fmt.Sprintf("amtool silence add --duration=%dd --comment=retired %s %s %s", alertMemoryDays,
		matcher("alertname=~", strings.Join(alerts, "|")), matcher("consumer=", in.Name), matcher("stream=", in.Stream))))
}
