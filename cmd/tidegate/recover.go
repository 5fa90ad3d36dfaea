package main

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"runtime/debug"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/operate/recovery"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

func newRecoverCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Find out what an incident has cost, and get back to a running bridge",
		Long: "Recovers from any incident, and from several at once: a slot that was lost or dropped; a stream, checkpoint or bucket that was\n" +
			"deleted, purged or restored; an altered publication; a failover, restore or upgrade of PostgreSQL.\n" +
			"\n" +
			"Without --yes it changes nothing. It prints a plan, and exits with code 3 if it has found an incident.\n" +
			"\n" +
			"With --yes it carries out that plan, and then compares the outboxes with their streams. If it is interrupted, run it again. If a step\n" +
			"needs a right that the role lacks, it prints the SQL, changes nothing, and exits with code 3. It also exits with code 3 if rows are\n" +
			"still missing at the end, or if the gap stays open. Afterwards, start the bridge unless it is running.\n" +
			"\n" +
			"If only the slot is lost, it publishes the gap first where it can, and compares the older rows while new events flow.\n" +
			"\n" +
			"Sometimes a stream cannot show whether a row was published, because it has removed the messages of that time. Such rows are counted\n" +
			"and published, so that none is lost. With --dismiss they are left out, so that none arrives twice.",
		Example: "  tidegate recover\n" +
			"  tidegate recover --yes\n" +
			"  tidegate recover --json | jq .steps",
		Args: noArgs,
	}

	s.addFlags(cmd)
	var o recovery.Options
	yes := cmd.Flags().Bool("yes", false, "carry out the plan")
	cmd.Flags().BoolVar(&o.Dismiss, "dismiss", false, "leave out rows that may have been published before, and end the report of deleted ones")
	cmd.Flags().BoolVar(&o.All, "all", false, "publish every row that the streams lack, also those whose messages have expired or were consumed")
	cmd.Flags().Float64Var(&o.Rate, "rate", 0, "maximum rows per second; 0 is unlimited")
	cmd.Flags().DurationVar(&o.Timeout, "timeout", time.Hour, "how long to wait until the bridge has confirmed all rows committed so far")
	addJSON(cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.All && o.Dismiss {
			return usage("recover: --all and --dismiss contradict each other", "leave one out")
		}
		cfg, _, err := s.load(cmd, waitsIf(*yes, pgsession.Watched()))
		if err != nil {
			return err
		}
		limitMemory(cfg)
		if os.Getenv("GOGC") == "" {
			debug.SetGCPercent(60) // it often runs beside a bridge, in the memory that the bridge leaves
		}
		return verify.WithinConnectionLimit(cmd.Context(), cfg, func(ctx context.Context, cfg *config.Config) error {
			return runRecovery(ctx, cmd, s, cfg, o, *yes)
		})
	}
	return cmd
}

// runRecovery prints the plan, and with yes carries it out. The callbacks that use r run only during Apply, when r is set. Apply may replace
// r.Plan.
func runRecovery(ctx context.Context, cmd *cobra.Command, s *settings, cfg *config.Config, o recovery.Options, yes bool) (err error) {
	var r *recovery.Recovery
	text := &planText{out: s.out, yes: yes}
	o.Progress = s.showProgress
	o.OnDone = func(step incident.Step, done *recovery.Result) { text.printStep(r, step, done) }
	o.OnPlan = func() {
		s.out.Say("That has shown more, so the plan changes.")
		text.printVerdict(r)
		text.printDetails(r)
	}
	o.OnlyPlan = !yes
	o.OnWhole = text.noteWhyWhole
	o.OnFlow = func() { s.out.Done(flowsMeanwhile) }
	o.OnMore = func(more recovery.More) { printMore(s.out, r, more) }

	defer s.working("checking the slot and the streams")()
	if r, err = recovery.Read(ctx, cfg, s.logger(cmd, cfg.Log), o); err != nil {
		return err
	}
	defer r.Close()

	text.printVerdict(r)
	if !yes && !s.json {
		err = concludePlan(s, r, o)
		text.printDetails(r)
		return err
	}
	text.printDetails(r)

	var done recovery.Result
	if yes {
		if done, err = r.Apply(ctx); err != nil {
			return err
		}
	}

	left := recoveryExitError(r.Plan, o, &done)
	switch {
	case s.json:
		err = printJSON(cmd.OutOrStdout(), struct {
			Source string `json:"source"`
			*incident.Plan
			Compared []missing.Counts `json:"compared,omitempty"`
			recovery.Result
		}{cfg.Source.Name, r.Plan, r.Compared, done})
	case r.State.Unused:
		s.out.Next("tidegate run")
	case !r.Blocked() && len(r.Steps) > 0:
		printOutcome(s.out, r, left)
	}
	return cmp.Or(err, s.conclude(left))
}

// concludePlan prints the next step for a plan that is only shown, and returns the error that carries the exit code.
func concludePlan(s *settings, r *recovery.Recovery, o recovery.Options) error {
	left := recoveryExitError(r.Plan, o, &recovery.Result{})
	switch {
	case r.State.Unused:
		s.out.Next("tidegate run")
	case len(r.Steps) > 0 && left == nil:
		s.out.Next(carryOut(o) + carriesOutPlan)
	}
	return s.conclude(left)
}

// carryOut returns the command that carries out a plan. Without the same choice of rows, it would make another plan.
func carryOut(o recovery.Options) string {
	switch {
	case o.Dismiss:
		return "tidegate recover --yes --dismiss"
	case o.All:
		return "tidegate recover --yes --all"
	}
	return "tidegate recover --yes"
}

const carriesOutPlan = " carries out the steps of this plan"

const dismissDeleted = "tidegate recover --yes --dismiss ends the report of the deleted rows"

// incompleteError says why a recovery is not complete.
type incompleteError string

func (e incompleteError) Error() string { return "recover: " + string(e) }

// recoveryExitError returns the error that carries the exit code. It is nil if no incident is left. done is zero if the plan was only printed. Of
// several reasons it names the first; deleted rows come last, unless the plan has no step.
func recoveryExitError(p *incident.Plan, o recovery.Options, done *recovery.Result) error {
	found := func(why, hint string) error {
		return &exitcode.Error{Code: exitcode.Found, Err: incompleteError(why), Hint: hint}
	}
	stillDeleted := found("deleted rows cannot be published", dismissDeleted)
	switch {
	case p.Blocked():
		return found("a step needs you", `do the steps marked "you", read the plan of tidegate recover again, and then run `+carryOut(o))
	case p.Has(incident.FixTable):
		return found("a step needs you", `do the steps marked "you", and run `+carryOut(o))
	case p.KeepsDeleted() && len(p.Steps) == 0:
		return stillDeleted
	case !done.Done && len(p.Happened) > 0:
		return found("nothing was changed", carryOut(o)+carriesOutPlan)
	}
	for i := range done.Verified {
		if c := &done.Verified[i]; c.Missing > 0 {
			return found(fmt.Sprintf("stream %s still lacks %s of %s", c.Stream, units.Rows(c.Missing), c.Table),
				"fix the cause of each refused row, and run "+carryOut(o)+" again; if none was refused, the stream's limits have removed the messages already")
		}
	}
	if done.GapOpen {
		return found("the gap stays open, because not all of its rows could be published", "fix the cause of each refused row, and run "+carryOut(o)+" again")
	}
	if p.KeepsDeleted() {
		return stillDeleted
	}
	return nil
}
