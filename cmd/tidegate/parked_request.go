package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// parkedRequest is what retry, discard and forget have in common: flags that select rows, and a request that the bridge answers.
type parkedRequest struct {
	settings *settings
	action   parking.Action
	state    parking.State // of the rows that the flags select
	filter   parkedFilter
	all      bool
	yes      bool // carry out the request, instead of only printing the rows
	timeout  time.Duration
	json     *bool
}

const requestHelp = "\nThe running bridge carries out the request, and the command waits for it. If no bridge is running, the next one does.\n" +
	"If a named row does not exist, or its state rules the request out, nothing is requested for any row.\n" +
	"Exit code 3: the bridge refused rows (the reason for each is printed), or did not answer in time."

func newParkedRetryCmd(s *settings) *cobra.Command {
	q := &parkedRequest{action: parking.Retry, state: parking.Parked, yes: true}
	return q.addTo(s, &cobra.Command{
		Use:   "retry ID... | --aggregate TYPE/ID | --table SCHEMA.TABLE | --all",
		Short: "Publish parked rows",
		Long: "Publishes parked rows, and then the rows that wait behind them, in order. Fix the cause first, and restart the bridge if you have\n" +
			"changed its configuration. If a value is wrong, correct the row in its table with UPDATE.\n" +
			"ID is a number in the list, or schema.table:id." + requestHelp,
		Example: "  tidegate parked retry 17\n" +
			"  tidegate parked retry public.outbox:42 --timeout 2m\n" +
			"  tidegate parked retry --aggregate order/1001",
	})
}

func newParkedDiscardCmd(s *settings) *cobra.Command {
	q := &parkedRequest{action: parking.Discard, state: parking.Parked}
	cmd := q.addTo(s, &cobra.Command{
		Use:   "discard ID... | --aggregate TYPE/ID | --table SCHEMA.TABLE | --all",
		Short: "Discard parked rows: they are never published",
		Long: "Discards parked rows: they are never published, and the rows that wait behind them are. Without --yes it prints the rows and\n" +
			"does nothing. ID is a number in the list, or schema.table:id. A discarded row stays in the list, without its values,\n" +
			"until tidegate parked forget removes it. Until then it is not published, even if you make it pending again." + requestHelp,
		Example: "  tidegate parked discard 17\n" +
			"  tidegate parked discard 17 --yes",
	})
	cmd.Flags().BoolVar(&q.yes, "yes", false, "discard the rows")
	return cmd
}

func newParkedForgetCmd(s *settings) *cobra.Command {
	q := &parkedRequest{action: parking.Forget, state: parking.Discarded}
	cmd := q.addTo(s, &cobra.Command{
		Use:   "forget ID... | --aggregate TYPE/ID | --table SCHEMA.TABLE | --all",
		Short: "Remove discarded rows from the bucket, to make room",
		Long: "Removes discarded rows from the bucket of parked rows, to make room. No record of the discard remains: while such a row is in its\n" +
			"table, tidegate verify reports it as missing, and a repair or a replay may publish it. To avoid that, delete it from its table.\n" +
			"Without --yes it prints the rows and does nothing. ID is a number in tidegate parked list --state discarded, or schema.table:id." + requestHelp,
		Example: "  tidegate parked forget --all\n" +
			"  tidegate parked forget --table public.outbox --yes",
	})
	cmd.Flags().BoolVar(&q.yes, "yes", false, "forget the rows")
	return cmd
}

// addTo gives cmd the shared flags, Args and RunE, and returns it. An empty filter is refused where it would widen a discard or a forget.
func (r *parkedRequest) addTo(s *settings, cmd *cobra.Command) *cobra.Command {
	r.settings = s
	r.filter.addFlags(cmd)
	cmd.Flags().BoolVar(&r.all, "all", false, "every "+string(r.state)+" row")
	cmd.Flags().DurationVar(&r.timeout, "timeout", 10*time.Second, "how long to wait for the bridge; 0 does not wait")
	r.json = addJSON(cmd)
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if chosen := r.all || r.filter != (parkedFilter{}); chosen == (len(args) > 0) {
			return usage(cmd.CommandPath()+": name rows, or select them by flags", "such as 17, public.outbox:42, --aggregate order/1001 or --all")
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		empty := emptyFlags(cmd, "aggregate", "table")
		if r.action == parking.Retry || len(args) > 0 {
			s.warnOfEmpty(empty)
		} else if err := refuseEmpty(cmd, empty); err != nil {
			return err
		}

		return s.withParked(cmd, waitsIf(r.yes, pgsession.Unlimited()), func(ctx context.Context, p *parked) error {
			rows, err := r.choose(p, args)
			if err != nil {
				return err
			}
			if !r.yes {
				return r.preview(cmd, rows)
			}
			return r.send(ctx, cmd, p, rows)
		})
	}
	return cmd
}

// preview prints the rows that --yes would discard or forget. It always returns a usage error, because nothing was done.
func (r *parkedRequest) preview(cmd *cobra.Command, chosen []*parking.Row) error {
	listed, pronoun := units.Rows(len(chosen)), units.Agree(len(chosen), "it", "them")
	effect := "it discards " + listed + ". A discarded row is never published, and the rows that wait behind it are"
	err := usage("discard parked rows: nothing was done without --yes", "this command with --yes discards "+pronoun+"; tidegate parked show prints what is in a row")
	if r.action == parking.Forget {
		effect = "it forgets " + listed + ": tidegate verify then reports " + pronoun + " as missing, and a repair or a replay may publish " + pronoun
		err = usage("forget discarded rows: nothing was done without --yes", "this command with --yes forgets "+pronoun)
	}
	if *r.json {
		return errors.Join(printParkedJSON(cmd.OutOrStdout(), chosen, 0), err)
	}
	r.settings.out.Verdict(screen.Doubtful, "", "Nothing was done without --yes.")
	r.settings.out.Say("With --yes, %s.", effect)
	printParked(r.settings.out, chosen, 0)
	return r.settings.conclude(err)
}

// choose returns the named rows, or those in r.state that the flags select. Rows waiting behind parked ones need no request.
// A named row may be in any state, which resolve checks. No row at all is a usage error.
func (r *parkedRequest) choose(p *parked, args []string) (rows []*parking.Row, err error) {
	if len(args) == 0 {
		rows = r.filter.choose(p.rows, string(r.state))
		if err := r.filter.checkAggregate(rows); err != nil {
			return nil, err
		}
	}
	for _, ref := range args {
		row, err := p.find(ref)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(rows, row) {
			rows = append(rows, row)
		}
	}
	if len(rows) == 0 && r.action == parking.Forget {
		return nil, usage("no such row is discarded", "tidegate parked list --state discarded lists them")
	}
	if len(rows) == 0 {
		return nil, usage("no such row is parked", "tidegate parked lists them")
	}
	return rows, nil
}

// resolve asks the bridge. If the state of one row rules the action out, it refuses all rows and writes no request.
func (r *parkedRequest) resolve(ctx context.Context, p *parked, rows []*parking.Row) (*parking.Outcome, error) {
	if i := slices.IndexFunc(rows, func(row *parking.Row) bool { return r.whyNot(row) != "" }); i >= 0 {
		refused := map[uint64]string{}
		for _, row := range rows {
			refused[row.Queue] = cmp.Or(r.whyNot(row), fmt.Sprintf("it was named together with row %d; repeat the command without that row", rows[i].Queue))
		}
		return &parking.Outcome{Answered: true, Refused: refused}, nil
	}
	defer r.settings.working("waiting for the bridge, at most " + r.timeout.String())()
	return parking.Resolve(ctx, p.conn, p.source, r.action, rows, r.timeout)
}

// whyNot returns why the state of a row rules the action out, or "". A row that already has the state that was asked for is not ruled out.
func (r *parkedRequest) whyNot(row *parking.Row) string {
	switch {
	case r.action == parking.Forget && row.State != parking.Discarded:
		return "it is " + string(row.State) + ", not discarded"
	case r.action == parking.Retry && row.State == parking.Discarded, r.action == parking.Discard && row.State == parking.Released:
		return "it is " + string(row.State) + " already"
	}
	return ""
}

// send writes requests for the rows, waits for the answers and prints them.
// The exit code is 3 if a row is refused, or if no bridge answers in time. With a timeout of 0, no answer is expected.
func (r *parkedRequest) send(ctx context.Context, cmd *cobra.Command, p *parked, rows []*parking.Row) error {
	outcome, err := r.resolve(ctx, p, rows)
	if err != nil {
		return errorpolicy.ToNATSExit(err)
	}

	refused := map[uint64]string{}
	for _, row := range rows {
		if why := outcome.Refused[row.Queue]; why != "" {
			refused[row.Queue] = screen.Printable(why)
		}
	}

	w := cmd.OutOrStdout()
	answered := outcome.Answered
	if *r.json {
		err = printJSON(w, map[string]any{"rows": len(rows), "refused": refused, "answered": answered})
	} else {
		r.printAnswer(rows, refused, answered)
	}
	unanswered := "the request is stored: start the bridge, or read its log; tidegate parked list shows the state of the rows"
	fix := "fix the cause and retry, or discard the rows; after a change of the configuration or of max_payload, restart the bridge first"
	if r.action == parking.Forget {
		unanswered = "the request is stored: start the bridge, upgrade it if it is older than this command, or read its log"
		fix = "these rows stay in the bucket for the reasons printed; tidegate parked list --state discarded lists what is left"
	}
	switch {
	case err != nil:
	case !answered && r.timeout > 0:
		err = &exitcode.Error{
			Code: exitcode.Found, Err: fmt.Errorf("%s parked rows: no answer from a bridge within %s", r.action, r.timeout),
			Hint: unanswered,
		}
	case len(refused) > 0:
		err = &exitcode.Error{
			Code: exitcode.Found, Err: fmt.Errorf("%s parked rows: %d of %d refused", r.action, len(refused), len(rows)),
			Hint: fix,
		}
	}
	if exitcode.Code(err) == exitcode.Found {
		return r.settings.conclude(err)
	}
	return err
}

func (r *parkedRequest) printAnswer(asked []*parking.Row, refused map[uint64]string, answered bool) {
	out, done := r.settings.out, units.Rows(len(asked)-len(refused))
	verb := map[parking.Action]string{parking.Retry: "Published", parking.Discard: "Discarded", parking.Forget: "Forgot"}[r.action]
	switch {
	case !answered:
		out.Verdict(screen.Doubtful, "", fmt.Sprintf("Asked to %s %s. No bridge has finished that yet; the running or the next one will.", r.action, done))
	case len(refused) > 0:
		out.Verdict(screen.Bad, "", fmt.Sprintf("%s %s; %d of %d refused.", verb, done, len(refused), len(asked)))
		out.Break()
	case r.action == parking.Discard:
		out.Verdict(screen.Good, "", "Discarded "+done+".")
		out.Say("A discarded row is never published. The bridge now publishes the rows that waited behind it.")
	case r.action == parking.Forget:
		out.Verdict(screen.Good, "", "Forgot "+done+".")
		out.Say("Only the record of the discard is gone. Delete such a row from its table too, or a repair may publish it.")
	default:
		out.Verdict(screen.Good, "", "Published "+done+".")
	}
	for _, row := range asked {
		if why := refused[row.Queue]; why != "" {
			out.Labelled(screen.Bad, "refused: ", fmt.Sprintf("row %d (%s): %s", row.Queue, rowName(row), reasonText(row, why)))
		}
	}
}
