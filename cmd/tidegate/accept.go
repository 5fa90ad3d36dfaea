package main

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/operate/accept"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// acceptFlags holds the flags of accept.
type acceptFlags struct{ yes, list *bool }

func newAcceptCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "accept",
		Short: "Resume after the database, streams and checkpoint diverge",
		Long: "After an incident, run tidegate recover first: it also publishes the missing rows. Use accept to continue without them, when the\n" +
			"database, the streams and the checkpoint have diverged. Stop all instances of the bridge before you do.\n" +
			"\n" +
			"Without --yes it only prints what would be lost, and exits with code 3 if it found something. With --yes it writes a new checkpoint,\n" +
			"and changes neither streams nor database. tidegate run then resumes from the slot. If the slot is lost or missing, or has left rows\n" +
			"out, you still need tidegate recover.\n" +
			"\n" +
			"With source.kind: poll there is no checkpoint, and --yes lets the bridge publish to a stream that was recreated or restored.\n" +
			"Before an outbox is first polled, it confirms a takeover: the rows that are marked as published are then taken for another relay's.\n" +
			"After a failover, it ends the warning about events whose rows PostgreSQL has lost. For these two, the bridge may keep running.",
		Args: noArgs,
	}

	s.addFlags(cmd)
	flags := acceptFlags{
		yes:  cmd.Flags().Bool("yes", false, "accept the loss, so that the bridge can start again"),
		list: cmd.Flags().Bool("list", false, "print all events that are in the streams but not in the database, not only the first 20"),
	}
	addJSON(cmd)

	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, _, err := s.load(cmd, waitsIf(*flags.yes, pgsession.Watched()))
		if err != nil {
			return err
		}

		end := s.working("comparing database, streams and checkpoint")
		a, err := accept.Check(cmd.Context(), cfg, s.logger(cmd, cfg.Log))
		end()
		if err != nil {
			return err
		}
		defer a.Close()
		return acceptPlan(cmd, s, a, flags)
	}
	return cmd
}

// acceptPlan applies the plan if it has findings and --yes is given, and then prints it. Findings that are not accepted end with exit code 3.
func acceptPlan(cmd *cobra.Command, s *settings, a *accept.Acceptance, flags acceptFlags) error {
	found := len(a.Findings) > 0
	accepted := found && *flags.yes
	if accepted {
		if err := a.Apply(cmd.Context()); err != nil {
			return err
		}
	}
	printAcceptance(s.out, a, *flags.list, accepted)
	if s.json {
		if err := printJSON(cmd.OutOrStdout(), map[string]any{
			"source": a.Source, "findings": append([]history.Finding{}, a.Findings...), "events": a.Events,
			"continues_from": a.From, "accepted": accepted, "gap": a.Gap(), "needs_replay": a.NoSlot != nil,
		}); err != nil {
			return err
		}
	}
	if found && !accepted {
		return s.conclude(&exitcode.Error{
			Code: exitcode.Found, Err: errors.New("accept divergence: nothing was written"),
			Hint: beforeAcceptance(a),
		})
	}
	return nil
}

func printAcceptance(out *screen.Screen, a *accept.Acceptance, list, accepted bool) {
	switch {
	case len(a.Findings) == 0:
		out.Verdict(screen.Good, "", "There is nothing to accept: database, streams and checkpoint of source "+a.Source+" agree.")
		return
	case accepted && a.IsTakeover():
		out.Verdict(screen.Good, "", "Accepted the takeover: the marked rows count as another relay's, and are not published.")
	case accepted && a.IsOnlyUndone():
		out.Verdict(screen.Doubtful, "", "Accepted the loss below, so the bridge no longer warns. The events stay in their streams.")
	case a.IsOnlyUndone():
		out.Verdict(screen.Bad, "", "PostgreSQL has lost transactions whose events are published. Nothing was changed.")
	case a.IsTakeover():
		out.Verdict(screen.Bad, "", "Nothing shows who has marked the rows below, so their outbox is not polled. Nothing was changed.")
	case accepted:
		out.Verdict(screen.Doubtful, "", "Accepted the loss below, so the bridge can start again. No missing row was published.")
	default:
		out.Verdict(screen.Bad, "", "Events may be lost, so the bridge does not start. Nothing was changed.")
	}
	out.Break()
	for _, f := range a.Findings {
		out.Labelled(screen.Plain, "found: ", f.What)
		if f.Lost != "" {
			out.Labelled(screen.Plain, "  lost: ", f.Lost)
		}
	}
	printEvents(out, a.Events, list)
	if gap := a.Gap(); gap != "" {
		out.Say("gap: %s", gap)
	}
	if a.KeepsNoRows {
		out.Say("Lost events cannot be published again, because no outbox keeps its rows.")
	}
	if accepted && !a.IsOnlyUndone() {
		out.Next(afterAcceptance(a))
	}
}

// beforeAcceptance returns the next step while the loss is not accepted.
func beforeAcceptance(a *accept.Acceptance) string {
	if a.IsTakeover() {
		return "tidegate accept --yes if another relay has published these rows; tidegate recover --yes if tidegate has"
	}
	if a.IsOnlyUndone() {
		return "write these transactions again, or undo their effects in the consumers; then tidegate accept --yes ends the warning"
	}
	acceptingIsEnough := a.KeepsNoRows && a.NoSlot == nil && a.Gap() == ""
	if acceptingIsEnough {
		return "tidegate accept --yes accepts the loss, if you cannot bring back what was lost"
	}
	return "tidegate recover restores what it can; tidegate accept --yes accepts the loss instead"
}

// afterAcceptance returns the next step. Once a purge is accepted, a recovery cannot tell its messages from expired ones.
func afterAcceptance(a *accept.Acceptance) string {
	switch {
	case a.KeepsNoRows && a.NoSlot != nil:
		return "tidegate recover --yes creates the slot again; then start the bridge"
	case a.KeepsNoRows && a.Gap() != "":
		return "tidegate recover --yes closes the gap; then start the bridge"
	case a.IsTakeover():
		return "tidegate run"
	case a.KeepsNoRows:
		return "start the bridge"
	}
	for _, f := range a.Findings {
		if f.Purged {
			return "if you want the purged events back, tidegate recover --yes --all publishes the missing rows that are still in their tables, " +
				"also those whose messages have expired. Without --all, it leaves out purged and expired ones. Then start the bridge"
		}
	}
	return "tidegate recover --yes publishes the missing rows that are still in their tables; then start the bridge"
}

// shownEvents is how many events are printed without --list.
const shownEvents = 20

func printEvents(out *screen.Screen, events []history.Event, all bool) {
	if len(events) == 0 {
		return
	}
	out.Say("%s in the streams that the database does not have:", units.Count(len(events), "event", "events"))
	shown := events
	if !all {
		shown = events[:min(len(events), shownEvents)]
	}
	columns := []string{"STREAM", "SEQUENCE", "SUBJECT", "ID"}
	if events[0].Position != "" { // a polled row has neither
		columns = append(columns, "POSITION", "COMMITTED AT")
	}
	var table [][]string
	for _, e := range shown {
		table = append(table, []string{
			e.Stream, strconv.FormatUint(e.Seq, 10), screen.Printable(e.Subject), screen.Printable(e.MsgID), fmt.Sprint(e.Position), e.CommittedAt.UTC().Format(time.RFC3339),
		}[:len(columns)])
	}
	out.Table(columns, table)
	if len(shown) < len(events) {
		out.Say("… and %d more: tidegate accept --list", len(events)-len(shown))
	}
}
