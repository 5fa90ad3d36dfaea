package main

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/operate/maintain"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

func newMaintainCmd(s *settings) *cobra.Command {
	m := &maintain.Maintainer{}
	cmd := &cobra.Command{
		Use:   "maintain",
		Short: "Delete published rows from the outbox tables",
		Long: "Deletes published rows that are older than retention.keep from the outbox tables. With retention.keep: 0, the default, it deletes none.\n" +
			"\n" +
			"With a slot, it first waits until the bridge has confirmed all rows committed so far. It deletes nothing if NATS does not answer.\n" +
			"Exit code 3: the bridge did not confirm in time, or a recovery may need the rows. Old rows stay if nothing proves that they were\n" +
			"published, that they were done before the takeover, or that you have left them out.\n" +
			"\n" +
			"If an outbox is partitioned by time (tidegate migrate up --partition), it creates partitions 14 days ahead, or 3 days ahead if they\n" +
			"are hourly, and drops those whose rows may all be deleted.\n" +
			"\n" +
			"Run it regularly, or with --every, which also serves /metrics, /livez, /readyz and /status at http.listen. The command needs a role of\n" +
			"its own, because it writes: tidegate init --sql prints the privileges. Pass that role in postgres.url.",
		Example: "  tidegate maintain --dry-run\n" +
			"  tidegate maintain --postgres-url 'postgres://tidegate_maintain@db.example/app?sslmode=verify-full'\n" +
			"  tidegate maintain --every 10m --listen 127.0.0.1:9466",
		Args: noArgs,
	}

	s.addFlags(cmd)
	cmd.Flags().BoolVar(&m.DryRun, "dry-run", false, "print what would be deleted, created and dropped, and change nothing")
	cmd.Flags().DurationVar(&m.Timeout, "timeout", time.Minute, "how long to wait until the bridge has confirmed all rows committed so far")
	every := cmd.Flags().Duration("every", 0, "repeat at this interval, such as 10m, until stopped")
	asJSON := addJSON(cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, _, err := s.load(cmd, waitsIf(!m.DryRun, pgsession.Unlimited()))
		if err != nil {
			return err
		}
		if m.Source, err = source.New(cfg, s.logger(cmd, cfg.Log)); err != nil {
			return err
		}
		if *every > 0 {
			if m.DryRun || *asJSON {
				return usage("maintain: --every runs without --dry-run and --json", "without --every, the command runs once")
			}
			return cfg.Supervise(cmd.Context(), func(ctx context.Context) error { return maintainEvery(ctx, m, *every) })
		}

		m.Progress = func(doing string, rows int64) { s.progress.Set(doing, rows, 0) }
		end := s.working("reading the outboxes")
		zones := retentionZones(cmd.Context(), m.Source)
		results, err := m.Run(cmd.Context())
		end()
		if *asJSON && results != nil {
			return errors.Join(err, printJSON(cmd.OutOrStdout(), map[string]any{"outboxes": results, "dry_run": m.DryRun}))
		}
		printMaintained(s.out, results, zones, m.DryRun, err == nil)
		return err
	}
	return cmd
}

// retentionZones logs the zones that are assumed for the age of rows, and returns them as sentences. Without retention, there are none.
func retentionZones(ctx context.Context, src *source.Source) []string {
	if src.Config.Retention.Keep == 0 {
		return nil
	}
	return detect.ZoneNotes(ctx, src)
}

// printMaintained prints what was done with each outbox. The verdict of a run that is not complete is its error.
func printMaintained(out *screen.Screen, results []*maintain.Result, zones []string, dryRun, complete bool) {
	var rows, partitions int64
	for _, r := range results {
		rows += r.Deleted
		partitions += int64(len(r.Dropped))
	}
	total := rows + partitions
	what := rowsAndPartitions(rows, "published row", partitions)
	denied := slices.ContainsFunc(results, func(r *maintain.Result) bool { return r.Denied != "" })

	deleted, created, dropped := "deleted", "created", "dropped"
	switch {
	case !complete:
	case len(results) == 0:
		out.Verdict(screen.Good, "", "There is nothing to maintain: the configuration has no outbox.")
	case denied:
		out.Verdict(screen.Doubtful, "", what+" would be deleted, but a real run with this role fails. Nothing was changed.")
	case dryRun:
		out.Verdict(screen.Plain, "", what+" would be deleted. Nothing was changed.")
	case total == 0:
		out.Verdict(screen.Plain, "", "No row was deleted.")
	default:
		out.Verdict(screen.Good, "", "Deleted "+what+", older than retention.keep.")
	}
	if dryRun {
		deleted, created, dropped = "would delete", "would create", "would drop"
	}
	for _, r := range results {
		heading := r.Table + ": " + deleted + " " + rowsAndPartitions(r.Deleted, "row", int64(len(r.Dropped)))
		if r.Kept != "" {
			heading = r.Table + ": no row is deleted: " + r.Kept
		}
		var facts screen.Facts
		for _, k := range r.KeptRows {
			facts.AddAll("kept", units.Rows(k.Rows)+": "+k.Why, k.Hint)
		}
		facts.AddAll(created, strings.Join(r.Created, ", "))
		facts.AddAll(dropped, strings.Join(r.Dropped, ", "))
		facts.AddAll("denied", r.Denied)
		if r.SizeUnknown {
			facts.Add("size", "unknown")
		} else {
			facts.Add("size", "table %s, indexes %s", units.Size(r.Bytes), units.Size(r.IndexBytes))
		}
		if r.DeadRows >= manyDeadRows {
			facts.Add("vacuum", "PostgreSQL has yet to free the space of %d old row versions", r.DeadRows)
		}
		out.Facts(heading, facts)
	}
	for _, note := range zones {
		out.Say("%s", note)
	}
	realRunWorks := complete && !denied
	if dryRun && realRunWorks && total > 0 {
		out.Next("this command without --dry-run deletes " + units.Agree(total, "it", "them"))
	}
}

// rowsAndPartitions says what a run deletes. The rows of dropped partitions are not counted, so it never says "0 rows" beside one.
func rowsAndPartitions(rows int64, noun string, partitions int64) string {
	var parts []string
	if rows > 0 || partitions == 0 {
		parts = append(parts, units.Count(rows, noun, noun+"s"))
	}
	if partitions > 0 {
		parts = append(parts, units.Count(partitions, "partition", "partitions"))
	}
	return strings.Join(parts, " and ")
}

// manyDeadRows is the number of dead tuples from which they are worth a line.
const manyDeadRows = 10_000

// maintainEvery runs m again and again, and serves metrics and health over HTTP, until ctx ends.
// every is the pause after each run. A run that fails is logged and reported to /readyz; only an error of the HTTP server is returned.
func maintainEvery(ctx context.Context, m *maintain.Maintainer, every time.Duration) error {
	registry := health.NewRegistry()
	metrics := maintain.NewMetrics(registry)
	state := health.NewHealth(m.Source.Config.HTTP.ReadyGrace)
	var last atomic.Pointer[[]*maintain.Result]
	srv, err := health.Listen(m.Source.Config.HTTP.Listen, health.Routes(registry, state, func() any { return map[string]any{"outboxes": last.Load()} }))
	if err != nil {
		return &exitcode.Error{Code: exitcode.Usage, Err: err, Hint: "the bridge may use this address; choose another with --listen"}
	}
	m.Source.Log.Info("maintaining outboxes", "address", srv.Addr(), "every", every.String())

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var running sync.WaitGroup
	running.Go(func() {
		retentionZones(ctx, m.Source)
		for ctx.Err() == nil {
			results, err := m.Run(ctx)
			if ctx.Err() != nil {
				return
			}
			metrics.Show(results, err)
			last.Store(&results)
			for _, r := range results {
				m.Source.Log.Info("maintained outbox", "table", r.Table, "deleted_rows", r.Deleted, "created_partitions", len(r.Created), "dropped_partitions", len(r.Dropped))
				for _, k := range r.KeptRows {
					m.Source.Log.Info("kept old rows", "table", r.Table, "rows", k.Rows, "reason", k.Why, "hint", k.Hint)
				}
			}
			if err == nil {
				state.SetRole(health.RoleActive, "")
				state.Prove()
				state.Clear("maintain")
			} else {
				state.Report("maintain", err.Error())
				m.Source.Log.Warn("maintenance failed; retrying", "error", err, "hint", exitcode.Hint(err), "retry_in", every.String())
			}
			_ = retry.Sleep(ctx, every) // the loop ends with ctx
		}
	})

	err = srv.Serve(ctx)
	cancel()
	running.Wait()
	return err
}
