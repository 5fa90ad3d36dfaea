package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/parking"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

// parkedRequest is what retry and discard have in common: flags that select rows, and a request that the bridge answers.
type parkedRequest struct {
	action  parking.Action
	filter  parkedFilter
	all     bool
	yes     bool // carry out the request, instead of only printing the rows
	timeout time.Duration
	json    *bool
}

const requestHelp = "\nThe running bridge carries out the request, and the command waits for it. If no bridge is running, the next one does.\n" +
	"Exit code 3: the bridge refused rows (the reason for each is printed), or did not answer in time."

func newParkedRetryCmd(s *settings) *cobra.Command {
	q := &parkedRequest{action: parking.Retry, yes: true}
	return q.addTo(s, &cobra.Command{
		Use:   "retry ID... | --aggregate TYPE/ID | --table SCHEMA.TABLE | --all",
		Short: "Publish parked rows",
		Long: "Publishes parked rows, and then the rows that wait behind them, in order. Fix the cause first, and restart the bridge if you have\n" +
			"changed its configuration. ID is a number in the list, or schema.table:id." + requestHelp,
		Example: "  tidegate parked retry 17\n" +
			"  tidegate parked retry public.outbox:42 --timeout 2m\n" +
			"  tidegate parked retry --aggregate order/1001",
	})
}

func newParkedDiscardCmd(s *settings) *cobra.Command {
	q := &parkedRequest{action: parking.Discard}
	cmd := q.addTo(s, &cobra.Command{
		Use:   "discard ID... | --aggregate TYPE/ID | --table SCHEMA.TABLE | --all",
		Short: "Discard parked rows: they are never published",
		Long: "Discards parked rows: they are never published, and the rows that wait behind them are. Without --yes it prints the rows and\n" +
			"does nothing. ID is a number in the list, or schema.table:id. A discarded row stays in the list, without its values." + requestHelp,
		Example: "  tidegate parked discard 17\n" +
			"  tidegate parked discard 17 --yes",
	})
	cmd.Flags().BoolVar(&q.yes, "yes", false, "discard the rows")
	return cmd
}

func (q *parkedRequest) addTo(s *settings, cmd *cobra.Command) *cobra.Command {
	q.filter.addFlags(cmd)
	cmd.Flags().BoolVar(&q.all, "all", false, "every parked row")
	cmd.Flags().DurationVar(&q.timeout, "timeout", 10*time.Second, "how long to wait for the bridge; 0 does not wait")
	q.addNoWait(cmd)
	q.json = addJSON(cmd)
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if chosen := q.all || q.filter != (parkedFilter{}); chosen == (len(args) > 0) {
			return usage(cmd.CommandPath()+": name rows, or select them by flags", "such as 17, public.outbox:42, --aggregate order/1001 or --all")
		}
		return nil
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return s.withParked(cmd, func(ctx context.Context, p *parked) error {
			rows, err := q.choose(p, args)
			if err != nil {
				return err
			}
			if !q.yes {
				err := usage("discard parked rows: nothing was done without --yes", "tidegate parked show prints what is in a row; --yes discards these rows")
				return errors.Join(printParked(cmd.OutOrStdout(), rows, 0, *q.json), err)
			}
			return q.send(ctx, cmd, p, rows)
		})
	}
	return cmd
}

// choose returns the named rows, or the parked rows that the flags select. Rows waiting behind them need no request.
func (q *parkedRequest) choose(p *parked, args []string) (rows []*parking.Row, err error) {
	if len(args) == 0 {
		rows = q.filter.choose(p.rows, "parked")
	}
	for _, ref := range args {
		r, err := p.find(ref)
		if err != nil {
			return nil, err
		}
		if !slices.Contains(rows, r) {
			rows = append(rows, r)
		}
	}
	if len(rows) == 0 {
		return nil, usage("no such row is parked", "tidegate parked lists them")
	}
	return rows, nil
}

// send writes requests for the rows, waits for the answers and prints them.
func (q *parkedRequest) send(ctx context.Context, cmd *cobra.Command, p *parked, rows []*parking.Row) error {
	waiting := newProgress(cmd.ErrOrStderr(), *q.json || q.timeout == 0)
	waiting.show("waiting for the bridge", "at most "+q.timeout.String())
	outcome, err := parking.Resolve(ctx, p.conn, p.source, q.action, rows, q.timeout)
	waiting.end()
	if err != nil {
		return natsError(err)
	}
	w, refused, answered := cmd.OutOrStdout(), map[uint64]string{}, outcome.Answered
	for _, r := range rows {
		if why := outcome.Refused[r.Queue]; why != "" {
			refused[r.Queue] = printable([]byte(why))
			if !*q.json {
				fmt.Fprintf(w, "refused: row %d (%s): %s\n", r.Queue, rowName(r), refused[r.Queue])
			}
		}
	}
	switch done := count(len(rows)-len(refused), "row", "rows"); {
	case *q.json:
		err = printJSON(w, map[string]any{
			"rows": len(rows), "refused": refused, "answered": answered,
			"wish": q.action, "note": requestNote(answered), // deprecated
		})
	case !answered:
		_, err = fmt.Fprintf(w, "requested: %s %s. No bridge has finished it yet; the running or the next one will\n", q.action, done)
	case q.action == parking.Retry:
		_, err = fmt.Fprintf(w, "published %s\n", done)
	default:
		_, err = fmt.Fprintf(w, "discarded %s\n", done)
	}
	switch {
	case err != nil:
	case !answered && q.timeout > 0:
		err = &exitcode.Error{
			Code: exitcode.Found, Err: fmt.Errorf("%s parked rows: no answer from a bridge within %s", q.action, q.timeout),
			Hint: "the request is stored: start the bridge, or read its log; tidegate parked list shows the state of the rows",
		}
	case len(refused) > 0:
		err = &exitcode.Error{
			Code: exitcode.Found, Err: fmt.Errorf("%s parked rows: %d of %d refused", q.action, len(refused), len(rows)),
			Hint: "fix the cause and retry, or discard the rows; after a change of the configuration, restart the bridge first",
		}
	}
	return err
}
