package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// verifyFlags holds the flags of verify.
type verifyFlags struct {
	windowFlags
	settings   *settings
	timeout    time.Duration
	repair     bool
	dryRun     bool   // of replay
	late       string // value of the Tidegate-Late header on rows that a repair publishes
	rate       float64
	list, json *bool
	polls      bool            // the messages have no position, so their order is not checked
	leftOut    []string        // outboxes whose rows are deleted, and tables
	tables     []string        // the published tables among leftOut
	zones      []string        // sentences that name the zones in which --since and --until are compared
	noLeft     []incident.Cost // of the outboxes whose left messages need the WAL
	gap        func() *records.OpenGap
	dropped    []string        // the outboxes that were dropped
	failures   verify.Failures // the outboxes that could not be compared
}

func newVerifyCmd(s *settings) *cobra.Command {
	f := &verifyFlags{settings: s, late: "repair"}
	cmd := &cobra.Command{
		Use:   "verify",
		Short: "Compare the outbox tables with their streams",
		Long: "Compares every outbox with its stream. If rows are missing, run tidegate recover first: unlike --repair, it also finds the cause.\n" +
			"\n" +
			"The report counts:\n" +
			"\n" +
			"- missing: rows without a message. Parked rows do not count.\n" +
			"- extra: messages without a row.\n" +
			"- duplicated: rows that are stored twice.\n" +
			"- out of order: messages that are stored after a later one of their aggregate, and are not marked Tidegate-Late.\n" +
			"\n" +
			"It first waits until the bridge has confirmed all rows committed so far. Rows older than the stream's first message are checked only\n" +
			"if --all, --since or --from-id selects them, or if they belong to an open gap. It changes nothing, and reads only ids and headers.\n" +
			"With source.kind: poll it does not wait, and counts rows that are not published yet separately.\n" +
			"It says how many rows it has not compared, and why. Exit code 3 if something is found, or if such rows seem to be lost.\n" +
			"If one of several outboxes cannot be read, it compares the others, names that one, and ends with the exit code of its error.\n" +
			"\n" +
			"With --repair it publishes the missing rows in table order, marked Tidegate-Late: repair, and compares again. The running bridge\n" +
			"publishes them. If there is none, one runs in this process until the repair is done. If you stop the repair, rows that it has already\n" +
			"requested are still published. A complete repair closes an open gap. Exit code 3 if rows cannot be published.\n" +
			"Start the bridge with a new outbox before you repair it. Until then, the repair leaves it out if it has rows that may need no message.",
		Example: "  tidegate verify\n" +
			"  tidegate verify --since 2h\n" +
			"  tidegate verify --aggregate order/1001 --list\n" +
			"  tidegate verify --repair",
		Args: noArgs,
	}

	s.addFlags(cmd)
	f.add(cmd)
	cmd.Flags().DurationVar(&f.timeout, "timeout", time.Minute, "how long to wait until the bridge has confirmed all rows committed so far")
	cmd.Flags().BoolVar(&f.repair, "repair", false, "publish the rows that are missing")
	cmd.Flags().Float64Var(&f.rate, "rate", 0, "maximum rows per second that a repair publishes; 0 is unlimited")
	f.list = cmd.Flags().Bool("list", false, "print all findings, not only the first 20 of each kind")
	f.json = addJSON(cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		return s.withVerifier(cmd, waitsIf(f.repair, pgsession.Watched()), func(v *verify.Verifier) error {
			window, err := f.chosen(time.Now(), v.Source.Outboxes)
			if err != nil {
				return err
			}
			if err := f.checkEmpty(cmd, window, f.repair && window.Bounded()); err != nil {
				return err
			}
			v.Source.OnlyReads = v.Source.Polls() && !f.repair // a slot's progress can be read only on the primary
			f.checkZones(cmd.Context(), v)
			return verify.WithinConnectionLimit(cmd.Context(), v.Source.Config, func(ctx context.Context, cfg *config.Config) error {
				v.Source = v.Source.With(cfg)
				if err := f.leaveOutDropped(ctx, v); err != nil {
					return err
				}
				if f.repair { // a comparison changes nothing, and names each outbox
					if err := f.checkAggregate(ctx, v, window, true); err != nil {
						return err
					}
				}
				return f.verify(ctx, cmd, v, window)
			})
		})
	}
	return cmd
}

// checkEmpty refuses an empty flag of the selection if the command may repeat events, and otherwise warns of it. A repair
// may repeat them if its window has a start of its own, because it then publishes rows whose messages have expired.
func (f *verifyFlags) checkEmpty(cmd *cobra.Command, window missing.Window, mayRepeat bool) error {
	empty := emptyWindowFlags(cmd, window)
	if mayRepeat {
		return refuseEmpty(cmd, empty)
	}
	f.settings.warnOfEmpty(empty)
	return nil
}

// checkAggregate refuses an aggregate that several outboxes have, unless the window names one of them.
// With skipUnreadable, an outbox that cannot be read is left to the comparison, which names it.
func (f *verifyFlags) checkAggregate(ctx context.Context, v *verify.Verifier, window missing.Window, skipUnreadable bool) error {
	if window.Aggregate == "" || window.Table != "" || len(v.Source.Kept()) < 2 {
		return nil
	}
	var failures *verify.Failures
	if skipUnreadable {
		failures = &verify.Failures{}
	}
	defer f.settings.working("looking for the aggregate")()
	tables, err := v.OutboxesWith(ctx, window.Aggregate, failures)
	if err != nil {
		return err
	}
	return refuseSeveral(window.Aggregate, tables)
}

// checkZones notes the zones that are assumed if a time selects the rows, and warns of one that seems wrong.
func (f *verifyFlags) checkZones(ctx context.Context, v *verify.Verifier) {
	if *f.since != "" || *f.until != "" {
		defer f.settings.working("reading the outboxes")()
		f.zones = detect.ZoneNotes(ctx, v.Source)
	}
}

// describe notes what the output says about the source: the tables that are not compared, the gap, and the left messages that may be lost.
func (f *verifyFlags) describe(v *verify.Verifier) {
	f.tables = v.Source.TableNames()
	f.leftOut = append(slices.DeleteFunc(v.Source.LeftOut(), func(table string) bool { return slices.Contains(f.dropped, table) }), f.tables...)
	f.gap = v.Gap

	f.noLeft = nil
	for _, o := range v.Source.Outboxes {
		if o.LeftNeedsWAL() && o.Replayable() == nil {
			f.noLeft = append(f.noLeft, incident.NoLeft(o.Table.Name))
		}
	}
}

// verify compares tables and streams, repairs if requested, prints the result, and returns the error with the exit code.
func (f *verifyFlags) verify(ctx context.Context, cmd *cobra.Command, v *verify.Verifier, window missing.Window) error {
	f.polls = v.Source.Polls()
	f.describe(v)
	window.Unordered = f.unordered

	r, err := f.show(cmd, window, func(o verify.Options) (*verify.Repaired, error) {
		o.Failures = &f.failures
		if f.repair {
			return v.Repair(ctx, repair.Chosen, verify.RepairOptions{Options: o, Unordered: f.unordered, Late: f.late, Rate: f.rate, OnPublished: f.showPublished})
		}
		return v.Verify(ctx, repair.Verify, o)
	})
	if err != nil {
		return err
	}
	return f.settings.conclude(f.verdict(r))
}

// verdict returns the error that carries the exit code. The result is clean exactly if it is nil.
func (f *verifyFlags) verdict(r *verify.Repaired) error {
	return f.withDropped(f.withFailures(f.exitError(r)))
}

// withFailures returns the error of a result that lacks some outboxes. It has the exit code of the first. found is that of the others, or nil.
func (f *verifyFlags) withFailures(found error) error {
	if !f.failures.Any() {
		return found
	}
	first := f.failures.All[0]
	hints := []string{"for " + first.Table + ": " + cmp.Or(exitcode.Hint(first.Err), "run tidegate doctor")}
	if found != nil {
		hints = append(hints, "for the compared outboxes: "+exitcode.Hint(found))
	}
	failed := fmt.Errorf("verify: %s not compared: %w", units.Count(len(f.failures.All), "outbox was", "outboxes were"), first.Err)
	return &exitcode.Error{Code: exitcode.Code(first.Err), Err: errors.Join(failed, found), Hint: strings.Join(hints, "; ")}
}

// show runs a comparison and prints its findings. It closes the result, whose counts remain readable.
// Findings are no error here. describe must have been called.
func (f *verifyFlags) show(cmd *cobra.Command, window missing.Window, how func(verify.Options) (*verify.Repaired, error)) (r *verify.Repaired, err error) {
	end := f.settings.working("comparing the outboxes with their streams")
	kept := &findings{all: *f.list, count: map[missing.Kind]int{}}
	began := time.Now()
	r, err = how(verify.Options{
		Window: window, Timeout: f.timeout, Each: kept.keep, Progress: f.settings.showProgress,
	})
	end()
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, r.Close()) }()
	if err := kept.addMissing(r.Before); err != nil {
		return nil, err
	}
	if *f.json {
		return r, f.printJSON(cmd.OutOrStdout(), r, kept, time.Since(began))
	}
	f.printText(r, kept)
	return r, nil
}

func (f *verifyFlags) showPublished(p verify.Published) {
	f.settings.progress.Set("publishing", p.Rows, p.Total)
}

// exitError returns the error that carries the exit code. Findings that the repair has resolved do not count.
// Refused rows come first, then the faults of the comparison. Doubtful rows and those of unknown age count only if no gap was closed.
func (f *verifyFlags) exitError(r *verify.Repaired) error {
	if err := refusedRowsError(r.Published); err != nil {
		return err
	}
	if err := comparisonError(r.After, f.repair, f.window != (missing.Window{}) || *f.since+*f.until != ""); err != nil || r.ClosedGap {
		return err
	}
	return cmp.Or(doubtfulRowsError(r.After.LeftOut()), unknownAgeError(r.After))
}

// unknownAgeError returns an error if rows that were not compared seem to be lost.
func unknownAgeError(found *missing.Found) error {
	all := sum(found)
	if all.Suspect == "" {
		return nil
	}

	hint := units.Agree(all.UnknownAge,
		"tidegate verify --all --list lists it; tidegate recover --all --yes publishes it, even if it was skipped or has expired",
		"tidegate verify --all --list lists them; tidegate recover --all --yes publishes them, also those that were skipped or have expired")
	return &exitcode.Error{
		Code: exitcode.Found,
		Err:  fmt.Errorf("verify: the streams lack %s of unknown age, and %s", units.Rows(all.UnknownAge), all.Suspect),
		Hint: hint,
	}
}

// doubtfulRowsError returns an error if rows of a gap need a decision.
func doubtfulRowsError(n int64) error {
	if n == 0 {
		return nil
	}
	return &exitcode.Error{
		Code: exitcode.Found,
		Err:  fmt.Errorf("the streams lack %s", describeDoubtful(n)),
		Hint: "tidegate recover --yes publishes the rows that the streams lack; with --dismiss it leaves them out",
	}
}

func refusedRowsError(done verify.Published) error {
	if n := len(done.Refused); n > 0 {
		return &exitcode.Error{
			Code: exitcode.Found, Err: fmt.Errorf("publish rows: %s cannot be published", units.Rows(n)),
			Hint: "fix the cause of each refused row; tidegate parked lists those that are parked now",
		}
	}
	return nil
}

// comparisonError returns an error unless a comparison is clean. selected is set if flags have chosen its rows.
func comparisonError(found *missing.Found, repaired, selected bool) error {
	if found.Clean() {
		return nil
	}
	all := sum(found)
	hint := "extra, duplicated and out-of-order messages stay in the streams; consumers can recognize them by Nats-Msg-Id, and with a slot by Tidegate-Position"
	switch {
	case all.Missing > 0 && repaired:
		hint = "check whether the stream's limits remove messages at once, and repeat the repair"
	case all.Missing > 0 && selected:
		hint = "this command with --repair publishes the missing rows"
	case all.Missing > 0:
		hint = "tidegate recover finds the cause, and with --yes publishes the missing rows"
	}
	return &exitcode.Error{
		Code: exitcode.Found,
		Err:  fmt.Errorf("verify: %d missing, %d extra, %d duplicated, %d out of order", all.Missing, all.Extra, all.Duplicated, all.OutOfOrder),
		Hint: hint,
	}
}

// findings collects the findings to print.
type findings struct {
	all   bool
	kept  []missing.Finding
	count map[missing.Kind]int
}

// shownFindings is how many findings of each kind are printed without --list.
const shownFindings = 20

func (f *findings) keep(finding *missing.Finding) {
	f.count[finding.Kind]++
	if f.all || f.count[finding.Kind] <= shownFindings {
		f.kept = append(f.kept, *finding)
	}
}

// addMissing adds the missing rows, without --list at most shownFindings of each table, and sorts all findings. found must still be open.
func (f *findings) addMissing(found *missing.Found) error {
	for i := range found.Tables {
		t := &found.Tables[i]
		shown := 0
		for row, err := range found.MissingOf(t.Table) {
			if err != nil {
				return err
			}
			shown++
			if !f.all && shown > shownFindings {
				break
			}
			f.kept = append(f.kept, missing.Finding{Kind: missing.Missing, Table: t.Table, ID: event.KeyID(row.Key), Stream: t.Stream})
		}
	}
	slices.SortStableFunc(f.kept, func(a, b missing.Finding) int {
		return cmp.Or(cmp.Compare(a.Table, b.Table), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Seq, b.Seq))
	})
	return nil
}

// printJSON prints the result. tables and findings are from before a repair; after, clean and not_compared from after it.
func (f *verifyFlags) printJSON(w io.Writer, r *verify.Repaired, kept *findings, took time.Duration) error {
	found := r.Before
	out := map[string]any{"tables": found.Tables, "findings": kept.kept, "clean": f.verdict(r) == nil, "seconds": took.Seconds(), "left_out": f.leftOut}
	if gap := f.gap(); gap != nil {
		out["gap"] = gap.Gap
	}
	if f.repair {
		out["published"] = r.Published.Rows
		out["refused"] = r.Published.Refused
		out["after"] = r.After.Tables
	}
	all := sum(r.After)
	out["not_compared"] = all.NotCompared()
	if f.failures.Any() {
		failed := map[string]string{}
		for _, one := range f.failures.All {
			failed[one.Table] = one.Err.Error()
		}
		out["failed"] = failed
	}
	f.addDropped(out)
	return printJSON(w, out)
}
