package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/console"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/demo"
)

func newDemoCmd(bridge demo.Bridge) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a demo with a throwaway PostgreSQL and JetStream",
		Long: "Creates a throwaway PostgreSQL cluster with PostGIS, from the installed programs, and a JetStream server. A sample\n" +
			"application edits features and takes orders, the bridge publishes its outboxes, and a consumer prints the events. The\n" +
			"console shows them on a page, whose address is printed first. At the end the outboxes are compared with the stream: exit\n" +
			"code 3 if a message is missing, duplicated or out of order. Some transactions are rolled back on purpose, some in part.\n" +
			"With a slot, a layer without an outbox is edited too, and compared with the copy that the consumer builds.\n" +
			"Nothing is left running, and without --keep nothing on disk.\n\n" +
			"With --story it shows failures instead of every event, and publishes no layer. The bridge is killed, NATS goes away, and the\n" +
			"slot, if there is one, is dropped. You see what status, monitor and recover say, and then the same comparison.",
		Args: noArgs,
	}

	o := demo.Options{Bridge: bridge, Console: demoConsole}
	flags := cmd.Flags()
	flags.DurationVar(&o.Duration, "duration", 20*time.Second, "how long to write rows; 0 writes until Ctrl-C")
	flags.Float64Var(&o.Rate, "rate", 50, "transactions per second")
	flags.StringVar(&o.Source, "source", "wal", "where rows come from: wal (a replication slot) or poll (the tables)")
	flags.BoolVar(&o.Keep, "keep", false, "keep data, log and configuration in a folder, and print at the end how to inspect them")
	flags.BoolVar(&o.JSON, "json", false, "print only the summary, as JSON")
	flags.BoolVar(&o.Story, "story", false, "show how tidegate gets through failures, in under a minute")

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if !(o.Rate > 0) || o.Duration < 0 {
			return &exitcode.Error{
				Code: exitcode.Usage, Err: errors.New("demo: --rate must be positive, and --duration not negative"),
				Hint: "tidegate demo --duration 20s --rate 50",
			}
		}
		if o.Source != "wal" && o.Source != "poll" {
			return &exitcode.Error{Code: exitcode.Usage, Err: fmt.Errorf("demo: unknown --source %s", o.Source), Hint: "wal or poll"}
		}
		if o.Story && flags.Changed("duration") {
			return &exitcode.Error{Code: exitcode.Usage, Err: errors.New("demo: --story ends by itself"), Hint: "leave out --duration or --story"}
		}

		if !config.HasH3() {
			return &exitcode.Error{Code: exitcode.Usage, Err: errors.New("demo: its map " + config.NoH3), Hint: config.GetH3}
		}
		if o.Story {
			var err error
			if o.Program, err = os.Executable(); err != nil {
				return fmt.Errorf("find this program: %w", err)
			}
		}
		o.Out, o.Progress = cmd.OutOrStdout(), cmd.ErrOrStderr()
		return demo.Run(cmd.Context(), o)
	}
	return cmd
}

// demoConsole returns the console of the demo's bridge.
func demoConsole(cfg *config.Config) (demo.Console, error) {
	if !console.Built() {
		return nil, errors.New("its page needs Node.js to be built; make build includes it")
	}
	return console.New(cfg, console.Options{Listen: "127.0.0.1:0", Version: readBuild().Version})
}
