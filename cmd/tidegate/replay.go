package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/verify"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// replayFlags holds the flags of replay.
type replayFlags struct {
	verifyFlags
	follow, dryRun, redeliver bool
}

func newReplayCmd(s *settings) *cobra.Command {
	f := &replayFlags{}
	cmd := &cobra.Command{
		Use:   "replay",
		Short: "Replace a lost slot and publish the missing rows, or publish selected rows again",
		Long: "Publishes the rows that the streams lack, in table order, marked Tidegate-Late: replay.\n" +
			"\n" +
			"If the slot is lost or was dropped, replay creates a new one with the same name, and compares a snapshot of the tables with the\n" +
			"streams. With --follow it then continues as the bridge, without gap or overlap. Otherwise it exits, and tidegate run continues from\n" +
			"there. Until the replay is complete, other instances stand by. If it is interrupted, run it again: it starts over.\n" +
			"\n" +
			"Rows that were created since the slot stopped are published even if the streams have expired. If an older row may be missing too, and\n" +
			"its stream cannot show whether it was published, it is left out: the exit code is 3, and a gap stays open. --since, --from-id and --all\n" +
			"select the rows instead. A stream that removes consumed messages needs one of them.\n" +
			"\n" +
			"If the slot is intact, it is kept, and the running bridge publishes the missing rows, as with verify --repair.\n" +
			"\n" +
			"With --redeliver the selected rows are published again even if the streams have them. Their Nats-Msg-Id then ends in ;replay= and the\n" +
			"name of the run, so that consumers can tell them apart. Exit code 3 if rows cannot be published.",
		Example: "  tidegate replay --missing --follow\n" +
			"  tidegate replay --dry-run\n" +
			"  tidegate replay --redeliver --since 2h --rate 500\n" +
			"  tidegate replay --redeliver --aggregate order/1001",
		Args: noArgs,
	}
	s.addFlags(cmd)
	f.add(cmd)
	fl := cmd.Flags()
	fl.Bool("missing", true, "publish rows that the streams do not have")
	fl.BoolVar(&f.redeliver, "redeliver", false, "publish the selected rows even if the streams have them")
	fl.BoolVar(&f.follow, "follow", false, "continue as the bridge afterwards")
	fl.BoolVar(&f.dryRun, "dry-run", false, "print what would be published, and change nothing")
	fl.Float64Var(&f.rate, "rate", 0, "maximum rows per second; 0 is unlimited")
	fl.DurationVar(&f.timeout, "timeout", time.Minute, "how long to wait until the bridge has confirmed all rows committed so far")
	f.list = fl.Bool("list", false, "print all missing rows, not only the first 20")
	f.json = addJSON(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return s.withBridge(cmd, func(cfg *config.Config, b *relay.Relay) error {
			limitMemory(cfg)
			v, err := verify.New(cfg, b.Resources.Log)
			if err != nil {
				return err
			}
			defer v.Close()
			return f.replay(cmd.Context(), cmd, b, v)
		})
	}
	return cmd
}

func (f *replayFlags) replay(ctx context.Context, cmd *cobra.Command, b *relay.Relay, v *verify.Verifier) error {
	window, err := f.chosen(time.Now(), v.Source.Outboxes)
	if err != nil {
		return err
	}
	if f.redeliver && window == (missing.Window{}) {
		return usage("replay: --redeliver needs a selection of rows", "select rows with --since, --from-id or --aggregate, or all with --all")
	}
	f.leftOut, f.tables, f.gap = append(v.Source.LeftOut(), v.Source.TableNames()...), v.Source.TableNames(), v.Gap
	end := showElapsed(cmd.ErrOrStderr(), "checking the slot")
	needed, err := b.ReplayNeeded(ctx)
	end()
	switch {
	case err != nil:
		return err
	case needed && f.redeliver:
		return usage("replay: --redeliver needs the slot, which is lost or missing", "first create a new one: tidegate recover")
	case f.dryRun && !f.redeliver:
		compare := v.Verify
		if needed {
			compare = v.Missing
		}
		_, err := f.show(cmd, window, func(o verify.Options, _ *progress) (*verify.Repaired, error) {
			o.Each = nil // only missing rows are of interest
			return compared(compare(ctx, o))
		})
		return err
	case needed:
		return f.replace(ctx, cmd, b, window)
	case f.follow && v.Source.Polls():
		return usage("replay: --follow is only for a lost slot, and this source polls its tables", "leave out --follow: the running bridge then publishes the missing rows; tidegate run starts one")
	case f.follow:
		return usage("replay: --follow is only for a lost or missing slot, and the slot is intact", "leave out --follow: the running bridge then publishes the missing rows; tidegate run starts one")
	case f.redeliver:
		return f.deliverAgain(ctx, cmd, v, window)
	}
	f.repair, f.late = true, "replay"
	if err = f.verify(ctx, cmd, v, window); !*f.json && (err == nil || exitcode.Code(err) == exitcode.Found) {
		fmt.Fprintln(cmd.OutOrStdout(), deletedAreLost)
	}
	return err
}

const deletedAreLost = "missing rows that were deleted from their tables cannot be restored or counted"

func usage(what, hint string) error {
	return &exitcode.Error{Code: exitcode.Usage, Err: errors.New(what), Hint: hint}
}

// replace creates a new slot and publishes the rows that the streams lack.
func (f *replayFlags) replace(ctx context.Context, cmd *cobra.Command, b *relay.Relay, window missing.Window) error {
	prog := newProgress(cmd.ErrOrStderr(), *f.json)
	replay := &oldrows.ReplayOptions{Window: window, Unordered: f.unordered, Rate: f.rate, Follow: f.follow, Progress: prog.compare}
	b.SetReplay(replay)
	if f.follow {
		return b.Run(ctx)
	}
	err := b.RunSessions(ctx)
	prog.end()
	if err != nil || ctx.Err() != nil {
		return err
	}
	if w := cmd.OutOrStdout(); *f.json {
		err = printJSON(w, map[string]any{"published": replay.Missing - replay.Parked, "parked": replay.Parked, "left_out": f.leftOut, "left_out_rows": replay.LeftOut})
	} else {
		f.printLeftOut(w)
		fmt.Fprintf(w, "published %s that were missing in the streams; tidegate run continues from the new slot\n", count(int(replay.Missing-replay.Parked), "row", "rows"))
		if replay.Parked > 0 {
			fmt.Fprintf(w, "parked %s: tidegate parked list\n", count(int(replay.Parked), "row", "rows"))
		}
		_, err = fmt.Fprintln(w, deletedAreLost)
	}
	if err != nil || window.Bounded() { // the operator has chosen where to begin
		return err
	}
	return judgeLeftOut(replay.LeftOut)
}

// deliverAgain publishes the selected rows once more, even if the streams have them.
func (f *replayFlags) deliverAgain(ctx context.Context, cmd *cobra.Command, v *verify.Verifier, window missing.Window) error {
	if !*f.json {
		f.printLeftOut(cmd.OutOrStdout())
	}
	if f.dryRun {
		end := showElapsed(cmd.ErrOrStderr(), "counting rows")
		n, err := v.Count(ctx, window)
		end()
		if err != nil {
			return err
		}
		if *f.json {
			return printJSON(cmd.OutOrStdout(), map[string]any{"rows": n, "left_out": f.leftOut})
		}
		fmt.Fprintf(cmd.OutOrStdout(), "%s would be published again\n", count(int(n), "row", "rows"))
		return nil
	}
	run := time.Now().UTC().Format("20060102T150405.000Z")
	prog := newProgress(cmd.ErrOrStderr(), *f.json)
	done, err := v.Redeliver(ctx, verify.Redelivery{Window: window, Unordered: f.unordered, Run: run, Rate: f.rate, OnPublished: showPublished(prog)})
	prog.end()
	if err != nil {
		return err
	}
	if *f.json {
		if err := printJSON(cmd.OutOrStdout(), map[string]any{"run": run, "published": done.Rows, "refused": done.Refused, "left_out": f.leftOut}); err != nil {
			return err
		}
	} else {
		printRefused(cmd.OutOrStdout(), done)
		fmt.Fprintf(cmd.OutOrStdout(), "run %s: published %s again\n", run, count(int(done.Rows), "row", "rows"))
	}
	return judgePublished(done)
}
