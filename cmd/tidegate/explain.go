package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/operate/explain"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

func newExplainCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "explain {ID | --aggregate TYPE/ID}",
		Short: "Show whether a row, or the events of an aggregate, were published and consumed",
		Long: "Shows what happened to one outbox row: its message, whether it is published or why not, and what each consumer has done with it.\n" +
			"The subject, headers and body are computed from the row and the configuration as they are now, and can differ from the stored ones.\n" +
			"\n" +
			"ID is the id of the outbox row, or the Nats-Msg-Id of its message. If several outboxes have the id, write schema.table:id.\n" +
			"For a row of a published table write schema.table:key: it lists the last ten messages about that key, and a parked change.\n" +
			"\n" +
			"--aggregate lists the events of an aggregate in order: rows, messages, parked rows, and what each consumer has done with them.\n" +
			"In a large stream it reads only the aggregate's subjects or the last messages, and says what it did not search.\n" +
			"\n" +
			"It changes nothing, and works with or without a running bridge. The role needs SELECT on the outbox.\n" +
			"Exit code 3: the row is neither in its table, nor in the stream, nor parked; or no event of the aggregate was found.",
		Example: "  tidegate explain 5b0f5d6c-8a52-4d0c-9b0f-2f1f6c1f0f3e\n" +
			"  tidegate explain --aggregate order/4711\n" +
			"  tidegate explain public.orders_outbox:42 --json",
		Args: oneOutboxID,
	}

	s.addFlags(cmd)
	timeout := cmd.Flags().Duration("timeout", time.Minute, "how long the search may take")
	aggregate := cmd.Flags().String("aggregate", "", "list the events of this aggregate, as type/id or schema.table:type/id")
	full := cmd.Flags().Bool("full", false, "print the whole body, and all consumers; with --aggregate, search and list everything")
	inboxes := addInboxURLs(cmd)
	asJSON := addJSON(cmd)

	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		cfg, _, err := s.load(cmd, pgsession.Brief())
		if err := cmp.Or(err, checkInboxURLs(*inboxes)); err != nil {
			return err
		}
		cfg.NATS.InboxPrefix = natsuser.OperatorInbox(cfg.NATS.InboxPrefix)
		src, err := source.New(cfg, s.logger(cmd, cfg.Log))
		if err != nil {
			return err
		}
		src.OnlyReads = true

		ctx, cancel := context.WithTimeout(cmd.Context(), *timeout)
		defer cancel()
		run := explainRun{settings: s, src: src, stdout: cmd.OutOrStdout(), inboxes: *inboxes, full: *full, asJSON: *asJSON}
		name, show := *aggregate, run.aggregate
		if len(args) == 1 {
			name, show = args[0], run.row
		}
		err = show(ctx, name)
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return &exitcode.Error{Code: exitcode.Found, Err: fmt.Errorf("explain %s: timed out after %v", name, *timeout), Hint: "the stream may be large, or a server slow: try --timeout 10m"}
		}
		return err
	}
	return cmd
}

// explainRun is one run of the command explain.
type explainRun struct {
	settings     *settings
	src          *source.Source
	stdout       io.Writer
	inboxes      []string
	full, asJSON bool
}

const searching = "searching the table, the stream and the parked rows"

// row prints what has happened to a row. Of all states, only that of a row that is found nowhere ends with exit code 3.
func (r explainRun) row(ctx context.Context, ref string) error {
	end := r.settings.working(searching)
	x, err := explain.Row(ctx, r.src, ref, r.inboxes...)
	end()
	if err != nil {
		return err
	}
	shown := shownBody
	if r.full {
		shown = 0
	}
	if r.asJSON {
		err = printJSON(r.stdout, render.Explained(x))
	} else {
		printExplained(r.settings.out, x, shown)
		printFates(r.settings.out, x, r.full, r.inboxes)
	}
	if err != nil || x.State != explain.StateNowhere {
		return err
	}
	hint := "check the id: it is that of the outbox row, or schema.table:key for a published table. If it is right, the transaction may have been rolled back"
	if strings.Contains(x.ID, "/") {
		hint = explain.AggregateHint(x.ID)
	} else {
		hint += ". For an aggregate, use --aggregate TYPE/ID"
	}
	return r.settings.conclude(&exitcode.Error{Code: exitcode.Found, Err: fmt.Errorf("explain %s:%s: %s", x.Table, x.ID, x.Detail), Hint: hint})
}

func (r explainRun) aggregate(ctx context.Context, name string) error {
	bounds := explain.DefaultBounds()
	if r.full {
		bounds = explain.Bounds{}
	}
	end := r.settings.working(searching)
	h, err := explain.Aggregate(ctx, r.src, name, bounds, r.inboxes...)
	end()
	if err != nil {
		return err
	}
	if r.asJSON {
		err = printJSON(r.stdout, render.Traced(h))
	} else {
		printHistory(r.settings.out, h, r.full, r.inboxes)
	}
	if err != nil || len(h.Events) > 0 {
		return err
	}
	return r.settings.conclude(noEvents(h))
}

// oneOutboxID requires either the id of one outbox row, or --aggregate.
func oneOutboxID(cmd *cobra.Command, args []string) error {
	want, needs := 1, "needs the id of one outbox row"
	if cmd.Flags().Changed("aggregate") {
		want, needs = 0, "takes no id together with --aggregate"
	}
	if len(args) == want {
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Usage, Err: fmt.Errorf("%s: %s, got %q", cmd.CommandPath(), needs, args),
		Hint: "such as 42, or public.outbox:42 if there are several outboxes; or only --aggregate order/4711",
	}
}
