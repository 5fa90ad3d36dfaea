package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

func newExplainCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "explain ID",
		Short: "Show the message of an outbox row, and whether it was published and consumed",
		Long: "Shows what happened to one outbox row: its message, whether it is published or why not, and what each consumer has done with it.\n" +
			"\n" +
			"ID is the id of the outbox row, not of its aggregate or feature. If several outboxes have the id, write schema.table:id.\n" +
			"For a row of a published table write schema.table:key: it lists the last ten messages about that key, and a parked change.\n" +
			"\n" +
			"It changes nothing, and works with or without a running bridge. The role needs SELECT on the outbox.\n" +
			"Exit code 3: the row is neither in its table, nor in the stream, nor parked.",
		Example: "  tidegate explain 5b0f5d6c-8a52-4d0c-9b0f-2f1f6c1f0f3e\n" +
			"  tidegate explain public.orders_outbox:42 --json",
		Args: oneOutboxID,
	}
	s.addFlags(cmd)
	timeout := cmd.Flags().Duration("timeout", time.Minute, "how long the search may take")
	full := cmd.Flags().Bool("full", false, "print the whole body, and all consumers")
	inboxes := addInboxURLs(cmd)
	asJSON := addJSON(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cfg, _, err := s.load(cmd)
		if err := cmp.Or(err, checkInboxURLs(*inboxes)); err != nil {
			return err
		}
		src, err := source.New(cfg, s.logger(cmd, cfg.Log))
		if err != nil {
			return err
		}
		src.OnlyReads = true
		ctx, cancel := context.WithTimeout(cmd.Context(), *timeout)
		defer cancel()
		end := s.working("searching the table, the stream and the parked rows")
		x, err := explain.Row(ctx, src, args[0], *inboxes...)
		end()
		switch {
		case err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded):
			return &exitcode.Error{Code: exitcode.Found, Err: fmt.Errorf("explain %s: timed out after %v", args[0], *timeout), Hint: "the stream may be large, or a server slow: try --timeout 10m"}
		case err != nil:
			return err
		}
		shown := shownBody
		if *full {
			shown = 0
		}
		if *asJSON {
			err = printJSON(cmd.OutOrStdout(), render.Explained(x))
		} else {
			printExplained(s.out, x, shown)
			printFates(s.out, x, *full, *inboxes)
		}
		if err == nil && x.State == explain.StateNowhere {
			err = s.conclude(&exitcode.Error{
				Code: exitcode.Found, Err: fmt.Errorf("explain %s:%s: %s", x.Table, x.ID, x.Detail),
				Hint: "check the id: it is that of the outbox row, or schema.table:key for a published table. If it is right, the transaction may have been rolled back",
			})
		}
		return err
	}
	return cmd
}

// oneOutboxID requires exactly one argument, the id of an outbox row.
func oneOutboxID(cmd *cobra.Command, args []string) error {
	if len(args) == 1 {
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Usage, Err: fmt.Errorf("%s: needs the id of one outbox row, got %q", cmd.CommandPath(), args),
		Hint: "such as 42, or public.outbox:42 if there are several outboxes",
	}
}
