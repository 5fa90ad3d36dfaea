package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/operate/accept"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

// acceptFlags holds the flags of accept.
type acceptFlags struct{ yes, list, json *bool }

func newAcceptCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "accept",
		Short: "Resume after the database, streams and checkpoint diverge",
		Long: "Lets the bridge resume after the database, the streams and the checkpoint have diverged: a stream or the checkpoint was deleted,\n" +
			"recreated, purged or restored; PostgreSQL was promoted, restored or upgraded; or a publication or table was changed for a time.\n" +
			"First stop all instances of the bridge. This is one step of tidegate recover, which also publishes the missing rows.\n" +
			"\n" +
			"Without --yes it prints what has diverged, and what would be lost by resuming. It writes nothing, and exits with code 3 if it found\n" +
			"something. With --yes it writes a new checkpoint for the present state. tidegate run then resumes from the slot, and publishes every\n" +
			"later row unless a stream shows that it is stored. Streams and database are not changed. If the slot has left rows out, a gap stays\n" +
			"open until tidegate verify --repair has published them. If the slot is lost or missing, run tidegate replay --missing afterwards.\n" +
			"\n" +
			"With source.kind: poll there is no checkpoint, and --yes lets the bridge publish to a stream that was recreated or restored.",
		Args: noArgs,
	}
	s.addFlags(cmd)
	flags := acceptFlags{
		yes:  cmd.Flags().Bool("yes", false, "write the rebased checkpoint"),
		list: cmd.Flags().Bool("list", false, "print all events that are in the streams but not in the database, not only the first 20"),
		json: addJSON(cmd),
	}
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, _, err := s.load(cmd)
		if err != nil {
			return err
		}
		end := showElapsed(cmd.ErrOrStderr(), "comparing database, streams and checkpoint")
		a, err := accept.Check(cmd.Context(), cfg, newLogger(cmd.ErrOrStderr(), cfg.Log))
		end()
		if err != nil {
			return err
		}
		defer a.Close()
		return acceptPlan(cmd.Context(), a, flags, cmd.OutOrStdout())
	}
	return cmd
}

func acceptPlan(ctx context.Context, a *accept.Acceptance, flags acceptFlags, w io.Writer) error {
	found := len(a.Findings) > 0
	accepted := found && *flags.yes
	if accepted {
		if err := a.Apply(ctx); err != nil {
			return err
		}
	}
	if err := printAcceptance(w, a, flags, accepted); err != nil {
		return err
	}
	if found && !accepted {
		return &exitcode.Error{
			Code: exitcode.Found, Err: errors.New("accept divergence: nothing was written"),
			Hint: "if you accept this loss, run tidegate accept --yes; tidegate recover also restores what it can",
		}
	}
	return nil
}

func printAcceptance(w io.Writer, a *accept.Acceptance, flags acceptFlags, accepted bool) error {
	if *flags.json {
		return printJSON(w, map[string]any{
			"source": a.Source, "findings": findingsJSON(a.Findings), "events": a.Events,
			"continues_from": a.From, "accepted": accepted, "gap": a.Gap(), "needs_replay": a.NoSlot != nil,
		})
	}
	if len(a.Findings) == 0 {
		_, err := fmt.Fprintf(w, "nothing to accept: database, streams and checkpoint of source %s agree\n", a.Source)
		return err
	}
	for _, f := range a.Findings {
		fmt.Fprintf(w, "found: %s\n", f.What)
		if f.Lost != "" {
			fmt.Fprintf(w, "  lost: %s\n", f.Lost)
		}
	}
	if err := printEvents(w, a.Events, *flags.list); err != nil {
		return err
	}
	if gap := a.Gap(); gap != "" {
		fmt.Fprintf(w, "gap: %s. Once the bridge runs, %s\n", gap, source.GapHint)
	}
	switch {
	case accepted && a.NoSlot != nil:
		fmt.Fprintln(w, "accepted: the slot is lost or missing, so run tidegate recover or tidegate replay --missing next")
	case accepted && a.From == "":
		fmt.Fprintln(w, "accepted: tidegate run resumes with the unpublished rows")
	case accepted:
		fmt.Fprintf(w, "accepted: tidegate run resumes from LSN %s\n", a.From)
	}
	return nil
}

// shownEvents is how many events are printed without --list.
const shownEvents = 20

func printEvents(w io.Writer, events []history.Event, all bool) error {
	if len(events) == 0 {
		return nil
	}
	fmt.Fprintf(w, "%s in the streams that the database does not have:\n", count(len(events), "event", "events"))
	shown := events
	if !all {
		shown = events[:min(len(events), shownEvents)]
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(t, "STREAM\tSEQUENCE\tSUBJECT\tID\tPOSITION\tCOMMITTED AT")
	for _, e := range shown {
		fmt.Fprintf(t, "%s\t%d\t%s\t%s\t%s\t%s\n", e.Stream, e.Seq, printable([]byte(e.Subject)), printable([]byte(e.MsgID)), e.Position, e.CommittedAt.UTC().Format(time.RFC3339))
	}
	if err := t.Flush(); err != nil {
		return err
	}
	if len(shown) < len(events) {
		fmt.Fprintf(w, "… and %d more: tidegate accept --list\n", len(events)-len(shown))
	}
	return nil
}
