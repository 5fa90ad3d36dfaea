package main

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/snapshot"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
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
		Short: "Take a snapshot of a table: publish its existing rows, or those in a box",
		Long: "The running bridge publishes each row of one of its tables as an \"existing\" event, while changes keep streaming. Without --bbox\n" +
			"they lie between snapshot_begin and snapshot_end. A snapshot that has begun continues if the command ends or the bridge restarts.\n" +
			"Exit code 3: the bridge refused, did not answer or advance in time, or the snapshot is incomplete.",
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
	cmd.Flags().DurationVar(&q.timeout, "timeout", time.Minute, "how long to wait while the snapshot does not advance")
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

		cfg, _, err := s.load(cmd, pgsession.Unlimited())
		if err != nil {
			return err
		}
		if q.table, err = tableToCopy(cfg, args[0]); err != nil {
			return err
		}
		return withParkedOf(cmd.Context(), cfg, func(ctx context.Context, p *parked) error { return q.run(ctx, cmd, p) })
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

func (r *snapshotRequest) run(ctx context.Context, cmd *cobra.Command, p *parked) error {
	request := &snapshot.Request{Conn: p.conn, Source: p.source, Table: r.table, Box: r.box, Timeout: r.timeout, Progress: r.showProgress}
	end := r.settings.working("waiting for the bridge")
	run, err := request.Copy(ctx)
	end()
	if err != nil {
		return err
	}

	if *r.json {
		return printJSON(cmd.OutOrStdout(), map[string]any{"table": r.table, "run": run.ID, "bbox": r.box, "rows": run.Rows})
	}
	r.settings.out.Verdict(screen.Good, "", "Published a snapshot of "+r.table+": "+units.Rows(run.Rows)+".")
	return nil
}

func (r *snapshotRequest) showProgress(run changes.Run) {
	var total int64
	if run.IsFull() {
		total = run.Estimate
	}
	r.settings.progress.Set(strings.TrimSpace("taking a snapshot of "+r.table+" "+run.Problem), run.Rows, total)
}
