package main

import (
	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/operate/inboxes"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

func (c *inboxCmd) newForgetCmd() *cobra.Command {
	cmd := &cobra.Command{
		Use: "forget NAME", Short: "Remove a retired consumer from the list and the alerts", RunE: c.forget,
		Long: "Deletes the position and the parked events of a retired consumer, and keeps its processed ids. It refuses a running one.\n" +
			"To remove a consumer of kind jetstream, use nats consumer rm.",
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
	reader, err := c.settings.consumerReader(cmd, *c.urls)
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
		out.Say("This would delete the position of consumer %s, and discard %s.", name, count(in.Unapplied, "parked or waiting event", "parked or waiting events"))
		return usage("consumers forget: nothing was changed", "if the consumer will not run again, repeat the command with --yes")
	}
	discarded, err := in.Forget(cmd.Context())
	if err != nil {
		return err
	}
	if c.settings.json {
		return printJSON(cmd.OutOrStdout(), map[string]any{"name": in.Name, "discarded": discarded})
	}
	out.Verdict(screen.Good, "", "Forgot consumer "+name+", and discarded "+count(discarded, "event", "events")+".")
	out.Say("Its rows in tidegate_inbox.processed and tidegate_inbox.version stay, so that it applies nothing twice if it starts again. You may delete them.")
	return nil
}
