package main

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

func newStatusCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the state of the slot, the backlog and the bridge",
		Long: "Shows on one screen how much WAL the slot retains, when that reaches its limit and why, how many rows are not published yet, and\n" +
			"what the bridge is doing. It asks the bridge at http.listen (or --bridge). If no bridge answers, it reads the slot from PostgreSQL,\n" +
			"so it works while either is down; it then prints no forecast, which needs a history. With source.kind: poll it shows the\n" +
			"unpublished rows and the bridge.\n\n" +
			"The level is the worst of all parts: critical while the bridge cannot publish or a table is suspended, and at least warn with\n" +
			"parked rows or without a bridge. An active bridge also reports consumers in trouble, which do not change the level.\n" +
			"Exit code 0: the level is ok or warn. 3: it is critical or lost. 5: neither the bridge nor PostgreSQL answers.\n\n" +
			"Use --ready, which asks /readyz, as the health check of a container.",
		Example: "  tidegate status\n" +
			"  tidegate status --watch\n" +
			"  tidegate status --json | jq .slot.eta_seconds",
		Args: noArgs,
	}

	s.addFlags(cmd)
	bridge := cmd.Flags().String("bridge", "", "address of the bridge's HTTP server (default http.listen)")
	watch := cmd.Flags().Bool("watch", false, "refresh every 2 seconds until Ctrl-C")
	ready := cmd.Flags().Bool("ready", false, "only ask the bridge whether it is ready; exit code 3 if it is not")
	addJSON(cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, _, err := s.load(cmd, pgsession.Brief())
		if err != nil {
			return err
		}
		cfg.AwaitPassword(cmd.Context())
		if *bridge == "" {
			*bridge = cfg.HTTP.Listen
		}
		if *ready {
			out, _, _ := screen.New(cmd.OutOrStdout(), cmd.ErrOrStderr()) // also with --json
			return showReady(cmd.Context(), out, cfg, *bridge)
		}
		if *watch {
			return watchStatus(cmd, s, cfg, *bridge)
		}
		return showStatus(cmd, s, cfg, *bridge, func() {})
	}
	return cmd
}

// showReady prints the role and the problems of the bridge, and returns an error unless it is ready.
func showReady(ctx context.Context, out *screen.Screen, cfg *config.Config, listen string) error {
	st, err := bridgestatus.AskConfigured(ctx, cfg, listen)
	if err != nil {
		return &exitcode.Error{Code: exitcode.Found, Err: err}
	}

	printReady(out, &st.Bridge)
	if st.Bridge.Ready {
		return nil
	}
	return &exitcode.Error{Code: exitcode.Found, Err: errReported}
}

// statusEvery is the refresh interval of --watch.
const statusEvery = 2 * time.Second

// watchStatus shows the status again and again, until the command is stopped. Findings and errors do not end it.
func watchStatus(cmd *cobra.Command, s *settings, cfg *config.Config, listen string) error {
	tick := time.NewTicker(statusEvery)
	defer tick.Stop()
	for ctx := cmd.Context(); ; {
		if err := showStatus(cmd, s, cfg, listen, s.out.Clear); exitcode.Code(err) != exitcode.Found && ctx.Err() == nil {
			report(s.errs, err, nil)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

// showStatus reads the status, calls before, and prints the status. The exit code is 5 if neither the bridge nor PostgreSQL answers, and otherwise
// 3 if the level is critical or lost.
func showStatus(cmd *cobra.Command, s *settings, cfg *config.Config, listen string, before func()) error {
	var (
		whole       any
		st          *status.Summary
		tablesSaved bool
	)
	if cfg.Polls() {
		src, err := source.New(cfg, slog.New(slog.DiscardHandler)) // problems are in the status
		if err != nil {
			return err
		}
		polled := status.ReadPolled(cmd.Context(), src, listen)
		whole, st = polled, &polled.Summary
	} else {
		read := status.Read(cmd.Context(), cfg, listen)
		whole, st, tablesSaved = read, &read.Summary, read.TablesSaved
	}
	st.CountLeftOut(cmd.Context(), cfg)

	before()
	printStatus(s.out, st, listen, givenConfig(cmd), tablesSaved)
	if s.json {
		if err := printJSON(cmd.OutOrStdout(), whole); err != nil {
			return err
		}
	}

	switch f := &st.Facts; {
	case f.PostgresErr != nil && f.Bridge == nil && cmd.Context().Err() == nil:
		if !s.json {
			return &exitcode.Error{Code: exitcode.Postgres, Err: errReported}
		}
		return &exitcode.Error{Code: exitcode.Postgres, Err: fmt.Errorf("neither the bridge nor PostgreSQL answers: %w", f.PostgresErr)}
	case len(f.Unread) > 0 && len(f.Unread) == len(cfg.Outboxes) && f.Bridge == nil: // nothing can be read
		return &exitcode.Error{Code: exitcode.Postgres, Err: errReported}
	case st.Level.Bad():
		return &exitcode.Error{Code: exitcode.Found, Err: errReported}
	}
	return nil
}
