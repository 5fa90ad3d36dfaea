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

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/retry"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

type snapshotRequest struct {
	settings *settings
	table    string
	box      []float64
	timeout  time.Duration
	json     *bool
}

func newSnapshotCmd(s *settings) *cobra.Command {
	q := &snapshotRequest{settings: s}
	cmd := &cobra.Command{
		Use:   "snapshot TABLE",
		Short: "Publish the existing rows of a table, or those in a box",
		Long: "The running bridge publishes each row of one of its tables as an \"existing\" event, while changes keep streaming. Without --bbox\n" +
			"they lie between snapshot_begin and snapshot_end. A copy that has begun continues if the command ends or the bridge restarts.\n" +
			"Exit code 3: the bridge refused, did not answer or advance in time, or the copy is incomplete.",
		Example: "  tidegate snapshot public.piers\n" +
			"  tidegate snapshot public.piers --bbox 13.37,52.50,13.43,52.54",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 1 {
				return usage("tidegate snapshot: name one table", "such as: tidegate snapshot public.piers")
			}
			return nil
		},
	}
	s.addFlags(cmd)
	bbox := cmd.Flags().String("bbox", "", "only rows whose bounding box touches west,south,east,north, in degrees for any SRID")
	cmd.Flags().DurationVar(&q.timeout, "timeout", time.Minute, "how long to wait while the copy does not advance")
	q.json = addJSON(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if q.timeout <= 0 {
			return usage("--timeout: must be positive", "such as --timeout 5m")
		}
		if cmd.Flags().Changed("bbox") {
			if _, err := readBox(*bbox); err != nil {
				return usage(err.Error(), "write --bbox west,south,east,north in degrees, such as 13.37,52.50,13.43,52.54")
			}
			q.box, _ = boxNumbers(*bbox)
		}
		cfg, _, err := s.load(cmd)
		if err != nil {
			return err
		}
		if q.table, err = tableToCopy(cfg, args[0]); err != nil {
			return err
		}
		return s.withParked(cmd, func(ctx context.Context, p *parked) error { return q.run(ctx, cmd, p) })
	}
	return cmd
}

// isNamed reports whether an argument names a table. It may leave out the schema public.
func isNamed(t config.Table, name string) bool { return t.Table == name || t.Table == "public."+name }

func tableToCopy(cfg *config.Config, name string) (string, error) {
	var names []string
	for _, t := range cfg.Tables {
		if isNamed(t, name) {
			return t.Table, nil
		}
		names = append(names, t.Table)
	}
	return "", usage(fmt.Sprintf("table %q is not published; the configuration lists under tables: %s", name, cmp.Or(strings.Join(names, ", "), "none")),
		"add it under tables, and restart the bridge; for an outbox, use tidegate replay --redeliver")
}

func (q *snapshotRequest) failed(why, hint string) error {
	return &exitcode.Error{Code: exitcode.Found, Err: fmt.Errorf("copy table %s: %s", q.table, why), Hint: hint}
}

func (q *snapshotRequest) run(ctx context.Context, cmd *cobra.Command, p *parked) error {
	end := q.settings.working("waiting for the bridge")
	var run changes.Run
	id, err := q.ask(ctx, p)
	if err == nil {
		run, err = q.follow(ctx, p, id)
	}
	switch end(); {
	case err != nil:
	case run.Incomplete != "":
		err = q.failed("the copy is incomplete: "+run.Incomplete, "correct that row in the table, and run the command again")
	case *q.json:
		err = printJSON(cmd.OutOrStdout(), map[string]any{"table": q.table, "run": id, "bbox": q.box, "rows": run.Rows})
	default:
		q.settings.out.Verdict(screen.Good, "", "Copied "+rows(run.Rows)+" of "+q.table+" to its stream.")
	}
	return err
}

// ask returns the id of the run that the bridge has begun.
func (q *snapshotRequest) ask(ctx context.Context, p *parked) (string, error) {
	const hint = "start the bridge with tidegate run, or read its log; then run the command again"
	if cp, err := p.conn.ReadCheckpoint(ctx, p.source); err == nil && cp == nil {
		return "", q.failed("no bridge has run for source "+p.source, hint)
	}
	asked, err := parking.AskCopy(ctx, p.conn, p.source, q.table, q.box)
	if err != nil {
		return "", natsError(err)
	}
	patience := min(q.timeout, 15*time.Second)
	bounded, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	switch err := asked.Wait(bounded, nil); {
	case errors.Is(err, context.DeadlineExceeded):
		return "", errors.Join(q.failed("no answer from a bridge within "+patience.String(), hint), asked.Withdraw(ctx))
	case err != nil:
		return "", natsError(err)
	case asked.Refused[0] != "":
		return "", q.failed(asked.Refused[0], "tidegate status shows the state of each table")
	}
	return asked.Run, nil
}

const followEvery = 100 * time.Millisecond

// follow reads the checkpoint until the run has ended.
func (q *snapshotRequest) follow(ctx context.Context, p *parked, id string) (run changes.Run, err error) {
	for advanced := time.Now(); err == nil; err = retry.Sleep(ctx, followEvery) {
		var ledger changes.Ledger
		cp, err := p.conn.ReadCheckpoint(ctx, p.source)
		if err == nil && cp != nil {
			ledger, err = changes.DecodeLedger(cp.Tables)
		}
		now := ledger.Tables[q.table].Copy
		switch {
		case err != nil:
			return run, natsError(err)
		case now.Last.ID == id:
			return now.Last, nil
		case now.Run.ID != id:
			return run, q.failed("the copy was abandoned, because the table or the slot has changed", "tidegate status shows whether a new one is under way")
		case !slices.Equal(now.Run.After, run.After):
			advanced = time.Now()
		case time.Since(advanced) > q.timeout:
			return run, q.failed("the copy "+cmp.Or(now.Run.Problem, "has not advanced for "+q.timeout.String()),
				"the running or the next bridge continues it; tidegate status shows how far it is")
		}
		run = now.Run
		var of int64
		if run.IsFull() {
			of = run.Estimate
		}
		q.settings.progress.Set(strings.TrimSpace("copying "+q.table+" "+run.Problem), run.Rows, of)
	}
	return run, err
}
