package main

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/format1"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/natsuser"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/publish"
)

func newParkedCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "parked",
		Short: "Rows that could not be published: list, show, retry, discard, forget",
		Long: "A row that cannot be published is parked in the KV bucket " + publish.ParkedBucket + ", and later rows of its aggregate wait behind it. These\n" +
			"commands need NATS only. Without a command, the rows are listed.",
	}
	s.addFileFlag(cmd)
	list := newParkedListCmd(s)
	group(cmd, list, newParkedShowCmd(s), newParkedRetryCmd(s), newParkedDiscardCmd(s), newParkedForgetCmd(s))
	cmd.Flags().AddFlagSet(list.Flags())
	cmd.RunE = list.RunE
	return cmd
}

// parked holds the parked rows of a source, and the connection to their bucket.
type parked struct {
	source string
	conn   *publish.Conn
	rows   []*parking.Row // in every state, without their content
}

// withParked reads the parked rows of the configured source and calls do.
// The connection is closed when do returns. PostgreSQL is not needed.
func (s *settings) withParked(cmd *cobra.Command, waits pgsession.Waits, do func(context.Context, *parked) error) error {
	cfg, _, err := s.load(cmd, waits)
	if err != nil {
		return err
	}
	return withParkedOf(cmd.Context(), cfg, do)
}

// withParkedOf is withParked for a configuration that is loaded already. It changes cfg.NATS.InboxPrefix.
func withParkedOf(ctx context.Context, cfg *config.Config, do func(context.Context, *parked) error) error {
	cfg.NATS.InboxPrefix = natsuser.OperatorInbox(cfg.NATS.InboxPrefix)
	src, err := source.New(cfg, slog.New(slog.DiscardHandler)) // problems are in the returned errors
	if err != nil {
		return err
	}
	conn, err := src.DialNATS(ctx, publish.Hooks{})
	if err != nil {
		return errorpolicy.ToNATSExit(err)
	}
	defer conn.Close()
	if err := checkFormat(ctx, src, conn); err != nil {
		return err
	}
	p := &parked{source: cfg.Source.Name, conn: conn}
	if p.rows, err = parking.List(ctx, conn, p.source); err != nil {
		return errorpolicy.ToNATSExit(err)
	}
	return do(ctx, p)
}

// checkFormat returns an error if the source's state is of another format, whose parked rows would be missed or misread.
func checkFormat(ctx context.Context, src *source.Source, conn *publish.Conn) error {
	if src.Polls() {
		return errorpolicy.ToExit(records.Of(src, conn).CheckPolledFormat(ctx))
	}
	cp, err := conn.ReadCheckpoint(ctx, src.Config.Source.Name)
	if err != nil {
		return errorpolicy.ToNATSExit(err)
	}
	return format1.RequireUpgraded(cp)
}

// find returns the row that an argument names.
func (p *parked) find(ref string) (*parking.Row, error) {
	r, err := parking.Find(p.rows, ref)
	if err == nil && r == nil {
		err = fmt.Errorf("find parked row %s: not found", ref)
	}
	if err != nil {
		return nil, &exitcode.Error{Code: exitcode.Usage, Err: err, Hint: "name a row by its number or as schema.table:id; tidegate parked lists both"}
	}
	return r, nil
}

// parkedFilter selects rows by flags.
type parkedFilter struct{ aggregate, table string }

func (f *parkedFilter) addFlags(cmd *cobra.Command) {
	cmd.Flags().StringVar(&f.aggregate, "aggregate", "", "only rows of this aggregate, as type/id or schema.table:type/id")
	cmd.Flags().StringVar(&f.table, "table", "", "only rows of this table, as schema.table")
}

// choose returns the rows that the filter selects and that are in one of the states.
func (f *parkedFilter) choose(rows []*parking.Row, states ...string) (chosen []*parking.Row) {
	for _, r := range rows {
		name := r.AggregateType + "/" + r.AggregateID
		ofAggregate := f.aggregate == "" || f.aggregate == name || f.aggregate == r.Table+":"+name
		ofTable := f.table == "" || f.table == r.Table
		if ofAggregate && ofTable && slices.Contains(states, string(r.State)) {
			chosen = append(chosen, r)
		}
	}
	return chosen
}

// checkAggregate refuses an aggregate whose chosen rows are of several tables.
func (f *parkedFilter) checkAggregate(chosen []*parking.Row) error {
	if f.aggregate == "" {
		return nil
	}
	var chosenTables []string
	for _, r := range chosen {
		if !slices.Contains(chosenTables, r.Table) {
			chosenTables = append(chosenTables, r.Table)
		}
	}
	return refuseSeveral(f.aggregate, chosenTables)
}

func newParkedListCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List parked rows and the rows that wait behind them",
		Long: "Lists rows in the order in which they were parked. States: parked (cannot be published; retry or discard it), waiting (behind a\n" +
			"parked row of its aggregate), discarded, released (published since).",
		Example: "  tidegate parked list\n" +
			"  tidegate parked list --state parked --limit 0\n" +
			"  tidegate parked list --aggregate order/1001 --json",
		Args: noArgs,
	}

	var f parkedFilter
	f.addFlags(cmd)
	states := cmd.Flags().StringSlice("state", []string{"parked", "waiting"}, "only rows in these states")
	limit := cmd.Flags().Uint("limit", 100, "maximum number of rows; 0 lists all")
	asJSON := addJSON(cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		s.warnOfEmpty(emptyFlags(cmd, "aggregate", "table"))
		for _, state := range *states {
			if known := []string{"parked", "waiting", "discarded", "released"}; !slices.Contains(known, state) {
				return usage(fmt.Sprintf("--state %q is unknown", state), "one of "+strings.Join(known, ", "))
			}
		}
		return s.withParked(cmd, pgsession.Long(), func(_ context.Context, p *parked) error {
			chosen := f.choose(p.rows, *states...)
			if *asJSON {
				return printParkedJSON(cmd.OutOrStdout(), chosen, int(*limit))
			}
			listParked(s.out, s.errs, chosen, int(*limit), f != parkedFilter{} || cmd.Flags().Changed("state"))
			return nil
		})
	}
	return cmd
}

// first returns at most limit rows, or all if limit is 0, and the number of the others.
func first(all []*parking.Row, limit int) (shown []*parking.Row, more int) {
	if limit > 0 && len(all) > limit {
		return all[:limit], len(all) - limit
	}
	return all, 0
}

func printParkedJSON(w io.Writer, all []*parking.Row, limit int) error {
	shown, more := first(all, limit)
	return printJSON(w, map[string]any{"rows": render.Rows(shown), "more": more})
}

// listParked prints the result of parked list. A pipe gets only the table if there are rows, and the next step then goes to errs.
// Unless filtered is set, all holds exactly the parked and the waiting rows.
func listParked(out, errs *screen.Screen, all []*parking.Row, limit int, filtered bool) {
	waiting := len((&parkedFilter{}).choose(all, string(parking.Waiting)))
	switch {
	case len(all) == 0 && filtered:
		out.Verdict(screen.Plain, "", "No row matches.")
		return
	case len(all) == 0:
		out.Verdict(screen.Good, "", "No row is parked.")
		if out.IsTerminal() {
			out.Next("tidegate consumers shows the events that a consumer has failed on")
		}
		return
	case out.IsTerminal() && !filtered:
		out.Verdict(screen.Doubtful, "", slotmonitor.ParkedText(len(all), waiting)+".")
	}
	printParked(out, all, limit)

	advice := errs
	if out.IsTerminal() {
		advice = out
	}
	if i := slices.IndexFunc(all, func(r *parking.Row) bool { return r.State == parking.Parked }); i >= 0 {
		advice.Next(fmt.Sprintf("tidegate parked show %d", all[i].Queue))
	}
}

func printParked(out *screen.Screen, all []*parking.Row, limit int) {
	shown, more := first(all, limit)
	var table [][]string
	for _, r := range shown { // names are not shortened, so that they can be copied into other commands
		table = append(table, []string{fmt.Sprint(r.Queue), string(r.State), age(time.Since(r.ParkedAt)), rowName(r), aggregateName(r), reasonText(r, r.Reason)})
	}
	out.Table([]string{"ID", "STATE", "AGE", "ROW", "AGGREGATE", "REASON"}, table)
	if more > 0 {
		out.Labelled(screen.Plain, "", fmt.Sprintf("and %d more: --limit 0 lists all", more))
	}
}

// rowName returns a row's name as other commands accept it.
func rowName(r *parking.Row) string {
	if r.ID == "" {
		return r.Table + ": no id"
	}
	return r.Table + ":" + screen.Printable(r.ID)
}

func aggregateName(r *parking.Row) string {
	if r.AggregateType == "" && r.AggregateID == "" {
		return "unknown"
	}
	return screen.Printable(r.AggregateType + "/" + r.AggregateID)
}

// reasonText returns a reason without the name of the row, which is printed next to it.
func reasonText(r *parking.Row, reason string) string {
	return screen.Printable(parking.Readable(r.Short(reason)))
}
