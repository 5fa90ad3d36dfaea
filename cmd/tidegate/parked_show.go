package main

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/operate/render"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
)

// shownValue is how many characters of a value show prints without --full.
const shownValue = 240

func newParkedShowCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "show ID",
		Short: "Show one row: why it is parked, its values, and what can be done",
		Long: "Shows one row, its columns and values, the reason and what can be done. ID is its number in the list, or schema.table:id with\n" +
			"the outbox id. Values longer than " + fmt.Sprint(shownValue) + " characters are cut, except with --full or --json.",
		Example: "  tidegate parked show 17\n" +
			"  tidegate parked show public.outbox:42 --full",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) == 1 {
				return nil
			}
			return usage(cmd.CommandPath()+": name one row", "such as 17, or public.outbox:42; tidegate parked lists both")
		},
	}

	full := cmd.Flags().Bool("full", false, "print whole values")
	asJSON := addJSON(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return s.withParked(cmd, pgsession.Long(), func(ctx context.Context, p *parked) error {
			r, err := p.find(args[0])
			if err != nil {
				return err
			}
			blocker := parking.Blocker(p.rows, r)
			if r, err = parking.Load(ctx, p.conn, p.source, r.Name); err == nil && r == nil {
				err = errors.New("show parked row " + args[0] + ": it was removed")
			}
			if err != nil {
				return errorpolicy.ToNATSExit(err)
			}
			if *asJSON {
				return printJSON(cmd.OutOrStdout(), render.Content(r, blocker))
			}
			shown := shownValue
			if *full {
				shown = 0
			}
			printRow(s.out, r, blocker, shown)
			return nil
		})
	}
	return cmd
}

// printRow prints at most shown characters of each value; 0 prints them whole.
func printRow(out *screen.Screen, r *parking.Row, blocker uint64, shown int) {
	switch {
	case r.State == parking.Parked:
		out.Verdict(screen.Doubtful, "", fmt.Sprintf("Row %d is parked, because it cannot be published. Later events of its aggregate wait behind it.", r.Queue))
	case r.State == parking.Waiting:
		out.Verdict(screen.Doubtful, "", fmt.Sprintf("Row %d waits, so that the events of its aggregate stay in order.", r.Queue))
	default:
		out.Verdict(screen.Plain, "", fmt.Sprintf("Row %d is %s.", r.Queue, r.State))
	}
	var facts screen.Facts
	if !out.IsTerminal() {
		facts.Add("state", "%s", r.State)
	}
	facts.AddAll("reason", reasonText(r, r.Reason))
	facts.AddValue("row", rowName(r))
	facts.AddValue("aggregate", aggregateName(r))
	facts.AddAll("event type", screen.Printable(r.EventType))
	facts.AddAll("committed", render.Time(r.Content.CommittedAt))
	facts.AddAll("parked", render.Time(r.ParkedAt))
	out.Facts("", facts)
	var columns screen.Facts
	for i, column := range r.Content.Columns {
		columns.AddValue(screen.Printable(column.Name)+" ("+render.TypeName(column.TypeOID)+")", valueText(r.Content.Values[i], shown))
	}
	if len(columns) > 0 {
		out.Facts("Its columns:", columns)
	}
	out.Next(whatToDo(r, blocker))
}

// whatToDo returns the next step for a row that was loaded with its content. blocker is the number of the parked row that it waits behind, or 0.
func whatToDo(r *parking.Row, blocker uint64) string {
	switch {
	case !r.State.Unresolved():
		return "nothing: the row is " + string(r.State)
	case blocker != 0:
		return fmt.Sprintf("resolve parked row %d first: tidegate parked show %[1]d", blocker)
	case r.State == parking.Waiting:
		return "nothing: a running bridge publishes it"
	}
	text := fmt.Sprintf("fix the cause or UPDATE the row in its table, then tidegate parked retry %d; or discard it: tidegate parked discard %[1]d --yes", r.Queue)
	if len(r.Content.Columns) == 0 || r.Content.Incomplete() != "" {
		text += ". The row's values are not stored here, so retry reads it from its table"
	}
	return text
}

func valueText(v decoder.Value, shown int) string {
	switch {
	case v.Kind == decoder.ValueNull:
		return "NULL"
	case len(v.Data) == 0:
		return `""`
	}
	return bodyText(v.Data, shown)
}
