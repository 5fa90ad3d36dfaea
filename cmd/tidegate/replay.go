package main

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/bridge/service"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/start"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// replayFlags holds the flags of replay.
type replayFlags struct {
	verifyFlags
	follow, redeliver bool
}

func newReplayCmd(s *settings) *cobra.Command {
	f := &replayFlags{verifyFlags: verifyFlags{settings: s}}
	cmd := &cobra.Command{
		Use:   "replay",
		Short: "Replace a lost slot and publish the missing rows, or publish selected rows again",
		Long: "After an incident, run tidegate recover first. Use replay to choose the rows yourself. It publishes those that the streams lack, in\n" +
			"table order, marked Tidegate-Late: replay.\n" +
			"\n" +
			"If the slot is lost or was dropped, replay creates a new one with the same name. Until the gap is published, other instances stand by.\n" +
			"With --follow it then continues as the bridge, without gap or overlap. Otherwise it exits, and tidegate run continues from there.\n" +
			"Where it can, it publishes the gap first, and compares the older rows while new events flow.\n" +
			"If it is interrupted, run it again. If the slot is intact, replay works like verify --repair.\n" +
			"\n" +
			"Rows that were created since the slot stopped are published even if the streams have expired. If an older row may be missing too, and\n" +
			"its stream cannot show whether it was published, it is left out: the exit code is 3, and a gap stays open. --since, --from-id and --all\n" +
			"select the rows instead. A stream that removes consumed messages needs one of them.\n" +
			"\n" +
			"With --redeliver the selected rows are published again even if the streams have them. Their Nats-Msg-Id then ends in ;replay= and the\n" +
			"name of the run, so that consumers can tell them apart. Rows that your old relay had sent before the first start are only counted,\n" +
			"unless --from-id names the first row. Exit code 3 if rows cannot be published.",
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
		cfg, _, err := s.load(cmd, waitsIf(!f.dryRun, pgsession.Watched()))
		if err != nil {
			return err
		}
		limitMemory(cfg)
		replay := func(ctx context.Context, cfg *config.Config) error {
			v, err := verify.New(cfg, s.logger(cmd, cfg.Log))
			if err != nil {
				return err
			}
			defer v.Close()
			return f.replay(ctx, cmd, v)
		}
		if f.follow { // a bridge waits for connections
			return replay(cmd.Context(), cfg)
		}
		return verify.WithinConnectionLimit(cmd.Context(), cfg, replay)
	}
	return cmd
}

// replay chooses what the command does. A dry run only compares or counts. If the slot needs a replay, or an earlier one still owes the comparison
// of the older rows, it calls replace. Otherwise it redelivers, or repairs as verify --repair does. The cases of a dry run must precede that of
// replace, which ignores --dry-run.
func (f *replayFlags) replay(ctx context.Context, cmd *cobra.Command, v *verify.Verifier) error {
	window, err := f.chosen(time.Now(), v.Source.Outboxes)
	if err != nil {
		return err
	}
	mayRepeat := f.redeliver || window.Bounded()
	if err := f.checkEmpty(cmd, window, mayRepeat && !f.dryRun); err != nil {
		return err
	}
	selectsRows := window != (missing.Window{})
	if f.redeliver && !selectsRows {
		return usage("replay: --redeliver needs a selection of rows", "select rows with --since, --from-id or --aggregate, or all with --all")
	}
	if err := f.leaveOutDropped(ctx, v); err != nil {
		return err
	}
	if err := f.checkAggregate(ctx, v, window, !f.redeliver); err != nil {
		return err
	}
	f.describe(v)
	f.checkZones(ctx, v)

	end := f.settings.working("checking the slot")
	needed, err := start.ReplayNeeded(ctx, v.Source)
	unfinished := false
	mayFinishEarlier := !f.dryRun && !selectsRows
	if err == nil && !needed && mayFinishEarlier {
		unfinished, err = v.OwesComparison(ctx)
	}
	end()
	switch {
	case err != nil:
		return err
	case needed && f.redeliver:
		return usage("replay: --redeliver needs the slot, which is lost or missing", "first create a new one: tidegate recover")
	case f.dryRun && !f.redeliver:
		why := repair.Verify
		if needed {
			why = repair.Replay
		}
		r, err := f.show(cmd, window, func(o verify.Options) (*verify.Repaired, error) {
			o.Each = nil // only missing rows are of interest
			return v.Verify(ctx, why, o)
		})
		if err == nil && r.After.Missing() > 0 {
			f.settings.out.Next("nothing was changed; this command without --dry-run publishes the missing rows")
		}
		return err
	case needed || unfinished:
		return f.replace(ctx, cmd, v, window, needed)
	case f.follow && v.Source.Polls():
		return usage("replay: --follow is only for a lost slot, and this source polls its tables", "leave out --follow: the running bridge then publishes the missing rows; tidegate run starts one")
	case f.follow:
		return usage("replay: --follow is only for a lost or missing slot, and the slot is intact", "leave out --follow: the running bridge then publishes the missing rows; tidegate run starts one")
	case f.redeliver:
		return f.deliverAgain(ctx, cmd, v, window)
	}
	f.repair, f.late = true, "replay"
	return f.verify(ctx, cmd, v, window)
}

const deletedAreLost = "Events whose rows were already deleted cannot be restored or counted, if there are any."

// replace creates a new slot if that is needed, and publishes the rows that the streams lack.
// Without needed, it only finishes an earlier replay. With --follow it runs as the bridge until ctx ends, and prints no result.
func (f *replayFlags) replace(ctx context.Context, cmd *cobra.Command, v *verify.Verifier, window missing.Window, needed bool) (err error) {
	out := f.settings.out
	replay := &oldrows.ReplayOptions{Window: window, Unordered: f.unordered, Rate: f.rate, Follow: f.follow}
	if f.follow {
		b, err := service.New(v.Source.Config, v.Source.Log)
		if err != nil {
			return err
		}
		b.SetReplay(replay)
		printCaveats(out, f.noLeft)
		f.printDropped(&units.Tables{InFull: true})
		return b.Run(ctx)
	}

	result := &replay.Result
	if needed {
		replay.Progress = f.settings.showProgress
		replay.OnWhole = func(why string) { printWhyWhole(out, why) }
		end := f.settings.working("preparing the slot")
		err = relay.Replay(ctx, v.Source, replay, slotlock.None)
		end()
		if errors.Is(err, start.ErrOvertaken) {
			out.Say("Another process has recovered or removed the source in the meantime.")
			return f.replay(ctx, cmd, v)
		}
		if err == nil && cmd.Context().Err() != nil { // exit code 0 also means "stopped on request"
			f.settings.errs.Warn("stopped by a signal, so the replay may be unfinished: run this command again")
		}
		if err != nil || ctx.Err() != nil {
			return err
		}
		ofSlot := "created the slot again"
		if result.KeptSlot {
			ofSlot = "kept the slot"
		}
		out.Verdict(screen.Good, "", "Published "+units.Rows(result.Missing-result.Parked)+" that the streams lacked, and "+ofSlot+".")
	}
	if window.IsUnrestricted() {
		if err := f.finish(ctx, cmd, v, result); err != nil {
			return err
		}
	}

	if result.Parked > 0 {
		out.Say("Parked %s: tidegate parked lists %s.", units.Rows(result.Parked), units.Agree(result.Parked, "it", "them"))
	}
	if window.Bounded() && result.Missing > result.Parked {
		out.Say("Consumers may get %s after newer events.", units.Agree(result.Missing-result.Parked, "it", "them"))
	}
	if result.NotExamined > 0 {
		out.Say("Not examined: %s without a message, older than the stream or more than a day older than the gap. "+
			"tidegate recover shows whether any is missing.", units.Rows(result.NotExamined))
	}
	if result.Missing > 0 {
		printCaveats(out, f.noLeft)
	}
	out.Say(deletedAreLost)
	f.printAllLeftOut()
	if *f.json {
		answer := map[string]any{
			"published": result.Missing - result.Parked, "parked": result.Parked, "left_out": f.leftOut, "left_out_rows": result.LeftOut,
		}
		f.addDropped(answer)
		err = printJSON(cmd.OutOrStdout(), answer)
	}
	if err == nil && !window.Bounded() { // otherwise the operator has chosen where to begin
		err = doubtfulRowsError(result.LeftOut)
	}
	if err == nil {
		out.Next("start the bridge with tidegate run")
	}
	return f.withDropped(err)
}

// finish compares the older rows if a replay has not, and adds those that were missing to its counts.
func (f *replayFlags) finish(ctx context.Context, cmd *cobra.Command, v *verify.Verifier, result *oldrows.ReplayResult) error {
	out := f.settings.out
	o := verify.RepairOptions{Rate: f.rate, OnPublished: f.showPublished}
	o.Progress = f.settings.showProgress
	o.OnCaughtUp = sync.OnceFunc(func() { out.Say(flowsMeanwhile + ".") })
	o.Timeout = verify.CatchUp
	if cmd.Flags().Changed("timeout") {
		o.Timeout = f.timeout
	}

	end := f.settings.working("comparing the older rows")
	done, err := v.FinishReplay(ctx, o)
	end()
	if err != nil || done == nil {
		return err
	}

	result.Missing += done.Published.Total
	result.Parked += done.Published.Total - done.Published.Rows
	if done.Published.Total == 0 {
		out.Say("Compared %s, and found none missing.", units.Rows(done.After.Rows()))
	} else {
		out.Say("Compared %s, and published %d more, which consumers may get after newer events.", units.Rows(done.After.Rows()), done.Published.Rows)
	}
	result.NotExamined = done.After.NotExamined()
	return nil
}
