package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/operate/recovery"
	"github.com/tidegate-cdc/tidegate/internal/operate/verify"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgquote"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

func newRecoverCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "recover",
		Short: "Find out what an incident has cost, and get back to a running bridge",
		Long: "The way back from any incident, and from several at once: a slot that was lost or dropped; a stream, checkpoint or bucket that was\n" +
			"deleted, purged or restored; an altered publication; a failover, restore or upgrade of PostgreSQL.\n" +
			"\n" +
			"Without --yes it changes nothing. It prints what has happened, what it would do and with how many rows, what cannot be restored, and\n" +
			"what consumers may receive twice. The exit code is 3 if it has found an incident.\n" +
			"\n" +
			"With --yes it carries out that plan, and then compares the outboxes with their streams. If it is interrupted, run it again. If a step\n" +
			"needs a right that the role lacks, it prints the SQL, changes nothing, and exits with code 3. It also exits with code 3 if rows are\n" +
			"still missing at the end, or if the gap stays open. Afterwards, start the bridge unless it is running.\n" +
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
	cmd.Flags().BoolVar(&o.Dismiss, "dismiss", false, "leave out rows that may have been published before")
	cmd.Flags().BoolVar(&o.All, "all", false, "publish every row that the streams lack, also those whose messages have expired or were consumed")
	cmd.Flags().Float64Var(&o.Rate, "rate", 0, "maximum rows per second; 0 is unlimited")
	cmd.Flags().DurationVar(&o.Timeout, "timeout", time.Hour, "how long to wait until the bridge has confirmed all rows committed so far")
	asJSON := addJSON(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if o.All && o.Dismiss {
			return usage("recover: --all and --dismiss contradict each other", "leave one out")
		}
		cfg, _, err := s.load(cmd)
		if err != nil {
			return err
		}
		limitMemory(cfg)
		if os.Getenv("GOGC") == "" {
			debug.SetGCPercent(60) // it often runs beside a bridge, in the memory that the bridge leaves
		}
		text, prog := cmd.OutOrStdout(), newProgress(cmd.ErrOrStderr(), *asJSON)
		if *asJSON {
			text = io.Discard
		}
		var r *recovery.Recovery
		o.Progress = prog.compare
		o.OnStep = func(step incident.Step) {
			prog.end()
			fmt.Fprintf(text, "step %d of %d\n", slices.Index(r.Steps, step)+1, len(r.Steps))
		}
		o.OnPlan = func(p *incident.Plan) {
			prog.end()
			fmt.Fprint(text, "\nThat has shown more, so the plan changes.\n")
			printPlan(text, p)
		}
		r, err = recovery.Read(cmd.Context(), cfg, newLogger(cmd.ErrOrStderr(), cfg.Log), o)
		prog.end()
		if err != nil {
			return err
		}
		defer r.Close()
		printFound(text, r)
		var done recovery.Result
		if *yes {
			done, err = r.Apply(cmd.Context())
			prog.end()
			if err != nil {
				return err
			}
			printResult(text, r, &done)
		}
		if *asJSON {
			if err := printJSON(cmd.OutOrStdout(), struct {
				Source string `json:"source"`
				*incident.Plan
				recovery.Result
			}{cfg.Source.Name, r.Plan, done}); err != nil {
				return err
			}
		}
		return judgeRecovery(r.Plan, &done)
	}
	return cmd
}

func printFound(w io.Writer, r *recovery.Recovery) {
	switch {
	case r.State.Unused:
		fmt.Fprintln(w, "There is nothing to recover: this source has no slot, no checkpoint and no message. tidegate run starts it.")
	case len(r.Happened) > 0:
	case r.State.Counted:
		fmt.Fprintln(w, "No incident was found, and no row that was examined is missing.")
	default:
		fmt.Fprintln(w, "No incident was found, but the rows are not compared yet.")
	}
	printPlan(w, r.Plan)
}

func printPlan(w io.Writer, p *incident.Plan) {
	section := func(title string, lines int) {
		if lines > 0 {
			fmt.Fprintln(w, title)
		}
	}
	section("What has happened:", len(p.Happened))
	for _, i := range p.Happened {
		fmt.Fprintf(w, "  - %s\n", printable([]byte(i.What)))
	}
	section("Steps:", len(p.Steps))
	for i, step := range p.Steps {
		who := ""
		if step.ByHand {
			who = "you: "
		}
		fmt.Fprintf(w, "  %d. %s%s\n", i+1, who, printable([]byte(step.What)))
		if step.SQL != "" {
			fmt.Fprintf(w, "       %s;\n", pgquote.Printable(step.SQL))
		}
	}
	for _, costs := range []struct {
		title string
		all   []incident.Cost
	}{{"Not restored:", p.Lost}, {"May arrive twice:", p.Twice}} {
		section(costs.title, len(costs.all))
		for _, c := range costs.all {
			fmt.Fprintf(w, "  - %s\n", printable([]byte(c.What)))
		}
	}
}

func printResult(w io.Writer, r *recovery.Recovery, done *recovery.Result) {
	if r.Blocked() || !r.Has(incident.Verify) {
		return
	}
	printRefused(w, verify.Published{Refused: done.Refused})
	fmt.Fprintf(w, "Published %s from the outboxes.\n", count(int(done.Published), "row", "rows"))
	for i := range done.Verified {
		c := &done.Verified[i]
		fmt.Fprintf(w, "  %s: %s compared, %d missing, %d stored twice, %d parked; %d older ones not examined\n",
			c.Table, count(int(c.Rows), "row", "rows"), c.Missing, c.Duplicated, c.Parked, c.NotExamined)
	}
	for _, st := range r.State.Streams {
		if st.Consumed {
			fmt.Fprintf(w, "  stream %s is not compared, because it removes consumed messages\n", st.Name)
		}
	}
	if r.State.Slot != incident.Held {
		fmt.Fprintln(w, "Start the bridge now, unless it is running.")
	}
}

// judgeRecovery returns the error that carries the exit code.
func judgeRecovery(p *incident.Plan, done *recovery.Result) error {
	found := func(err error, hint string) error { return &exitcode.Error{Code: exitcode.Found, Err: err, Hint: hint} }
	switch {
	case p.Blocked(), p.Has(incident.FixTable):
		return found(errors.New("recover: a step needs you"), `do the steps marked "you", and run tidegate recover --yes`)
	case !done.Done && len(p.Happened) > 0:
		return found(errors.New("recover: nothing was changed"), "tidegate recover --yes carries out these steps")
	}
	for i := range done.Verified {
		if c := &done.Verified[i]; c.Missing > 0 {
			return found(fmt.Errorf("recover: stream %s still lacks %s of %s", c.Stream, count(int(c.Missing), "row", "rows"), c.Table),
				"fix the cause of each refused row, and run tidegate recover --yes again; if none was refused, the stream's limits have removed the messages already")
		}
	}
	if done.GapOpen {
		return found(errors.New("recover: the gap stays open, because not all of its rows could be published"), "fix the cause of each refused row, and run tidegate recover --yes again")
	}
	return nil
}
