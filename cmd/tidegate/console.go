package main

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/operate/console"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

func newConsoleCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "console",
		Short: "Serve a page that shows events, parked rows and problems",
		Long: "Serves a page for a browser, prints its address, and runs until Ctrl-C. The page shows whether events are published and what to do\n" +
			"if not, events as they arrive, features on a map, parked rows, consumers, and the checks of tidegate doctor. It works whether or not\n" +
			"PostgreSQL, NATS and the bridge can be reached, and uses the credentials of the configuration.\n\n" +
			"The printed address contains a token: who has it can see events, and retry or discard parked rows. It is valid until the\n" +
			"console is stopped. The page is served on loopback only. Another --listen address needs --host, the name in the browser's address.\n" +
			"The connection is not encrypted: on a network, put a proxy with TLS in front.",
		Example: "  tidegate console\n" +
			"  tidegate console --read-only --no-payloads\n" +
			"  tidegate console --listen 127.0.0.1:9470 --host ops.example.org --prefix /tidegate",
		Args: noArgs,
	}

	s.addFlags(cmd)
	o := console.Options{Version: readBuild().Version}
	flags := cmd.Flags()
	flags.StringVar(&o.Listen, "listen", "127.0.0.1:0", "address of the page; port 0 chooses a free one")
	flags.StringVar(&o.Host, "host", "", "host name by which browsers reach the page, such as that of a proxy")
	flags.StringVar(&o.Prefix, "prefix", "", "path of the page behind a proxy, such as /tidegate")
	flags.StringVar(&o.Bridge, "bridge", "", "address of the bridge's HTTP server (default http.listen)")
	flags.BoolVar(&o.ReadOnly, "read-only", false, "do not retry or discard parked rows")
	flags.BoolVar(&o.NoPayloads, "no-payloads", false, "do not show bodies of events, places of features (but subjects) and values of parked rows")
	inboxes := addInboxURLs(cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if !console.Built() {
			return &exitcode.Error{Code: exitcode.Usage, Err: errors.New("console: this program was built without the page"), Hint: "build it with: make build"}
		}
		cfg, _, err := s.load(cmd, pgsession.Brief())
		if err := cmp.Or(err, checkInboxURLs(*inboxes)); err != nil {
			return err
		}

		o.Inboxes = *inboxes
		server, err := console.New(cfg, o)
		if err != nil {
			return err
		}

		if _, err := fmt.Fprintln(cmd.OutOrStdout(), server.URL()); err != nil {
			return err
		}
		if s.errs.IsTerminal() {
			s.errs.Say("Open this address in a browser. Ctrl-C ends the console, and does not affect the bridge.")
		}
		return server.Serve(cmd.Context())
	}
	return cmd
}
