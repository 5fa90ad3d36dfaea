package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/shquote"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// oldRelayRows describes the selected rows of one outbox that a redelivery leaves out, because the old relay had sent them.
type oldRelayRows struct {
	Table string `json:"table"`
	Rows  int64  `json:"rows"`
	// Command redelivers the selected rows of the outbox, with Included of those Rows. It is "" if Included is 0.
	Command  string `json:"command,omitempty"`
	Included int64  `json:"included"`
}

// redelivery is one run of replay --redeliver.
type redelivery struct {
	*replayFlags
	cmd      *cobra.Command
	request  verify.Redelivery
	oldRelay []oldRelayRows
}

// deliverAgain publishes the selected rows once more, even if the streams have them.
// A dry run only counts them. Parked, waiting and discarded rows are left out, and so are those of the old relay.
func (f *replayFlags) deliverAgain(ctx context.Context, cmd *cobra.Command, v *verify.Verifier, window missing.Window) error {
	window.Unordered = f.unordered
	r := &redelivery{replayFlags: f, cmd: cmd, oldRelay: []oldRelayRows{}}
	r.request = verify.Redelivery{Window: window, Unordered: f.unordered, Rate: f.rate, OnPublished: f.showPublished, OnDoneBefore: r.noteOldRelay}

	if f.dryRun {
		return r.count(ctx, v)
	}
	return r.publish(ctx, v)
}

func (r *redelivery) count(ctx context.Context, v *verify.Verifier) error {
	out := r.settings.out
	end := r.settings.working("counting rows")
	n, parked, err := v.Count(ctx, r.request)
	end()
	if err != nil {
		return err
	}
	if *r.json {
		answer := map[string]any{
			"rows": n, "parked": parked,
			"left_out": r.leftOut, "done_before": r.doneBefore(), "done_before_outboxes": r.oldRelay,
		}
		r.addDropped(answer)
		return printJSON(r.cmd.OutOrStdout(), answer)
	}

	if n+parked+r.doneBefore() == 0 {
		r.printNoMatch(out, "nothing would be published")
		r.printAllLeftOut()
		return nil
	}
	out.Verdict(r.tone(screen.Plain), "", units.Rows(n)+" would be published again. Nothing was changed.")
	printCaveats(out, r.noLeft)
	r.printParked(parked)
	r.printOldRelay()
	r.printAllLeftOut()
	if len(r.oldRelay) > 0 {
		out.Next("run either command without --dry-run to publish its rows")
	} else {
		out.Next("this command without --dry-run publishes " + units.Agree(n, "it", "them"))
	}
	return nil
}

func (r *redelivery) publish(ctx context.Context, v *verify.Verifier) error {
	out := r.settings.out
	run := time.Now().UTC().Format("20060102T150405.000Z")
	r.request.Run = run
	end := r.settings.working("publishing")
	done, err := v.Redeliver(ctx, r.request)
	end()
	if err != nil {
		return err
	}
	if *r.json {
		answer := map[string]any{
			"run": run, "published": done.Rows, "refused": done.Refused, "parked": done.Parked,
			"left_out": r.leftOut, "done_before": r.doneBefore(), "done_before_outboxes": r.oldRelay,
		}
		r.addDropped(answer)
		err := printJSON(r.cmd.OutOrStdout(), answer)
		if err != nil {
			return err
		}
	}

	if done.Given+done.Parked+r.doneBefore() == 0 {
		r.printNoMatch(out, "nothing was published")
		r.printAllLeftOut()
		return nil
	}
	out.Verdict(r.tone(screen.Good), "", "Published "+units.Rows(done.Rows)+" again.")
	if done.Given > 0 {
		out.Say("The ids of the new messages end in ;replay=%s, so that consumers can tell them from the first ones.", run)
	}
	printCaveats(out, r.noLeft)
	r.printParked(done.Parked)
	r.printOldRelay()
	printRefused(out, done.Refused)
	r.printAllLeftOut()
	return r.settings.conclude(refusedRowsError(done))
}

// printParked says how many of the selected rows are left out because they are parked.
func (r *redelivery) printParked(n int64) {
	if n > 0 {
		r.settings.out.Say("Left out %s: parked, waiting or discarded.", units.Rows(n))
	}
}

func (r *redelivery) noteOldRelay(done missing.DoneBefore) {
	rows := oldRelayRows{Table: done.Table, Rows: done.Rows, Included: done.Included}
	if done.Included > 0 {
		rows.Command = r.commandWith(done)
	}
	r.oldRelay = append(r.oldRelay, rows)
}

// commandWith returns this command for one outbox, with the old relay's rows.
// It names times in place of durations, because --since 1d selects other rows a minute later.
func (r *redelivery) commandWith(done missing.DoneBefore) string {
	w := r.request.Window
	command := sameCommand(r.cmd, "since", "until", "to-id", "all", "unordered", "json")
	if !w.Since.IsZero() {
		command += " --since " + w.Since.UTC().Format(time.RFC3339Nano)
	}
	if !w.Until.IsZero() {
		command += " --until " + w.Until.UTC().Format(time.RFC3339Nano)
	}

	command += " --from-id " + shquote.Word(done.Table+":"+done.FromID)
	if w.ToID != "" {
		command += " --to-id " + shquote.Word(done.Table+":"+w.ToID)
	}
	if done.Unordered || r.unordered {
		command += " --unordered"
	}
	return command
}

// doneBefore returns the number of the old relay's rows in all outboxes.
func (r *redelivery) doneBefore() (n int64) {
	for _, rows := range r.oldRelay {
		n += rows.Rows
	}
	return n
}

// tone returns the tone of the verdict, which is the usual one unless rows of the old relay are left out.
func (r *redelivery) tone(usual screen.Tone) screen.Tone {
	if len(r.oldRelay) > 0 {
		return screen.Doubtful
	}
	return usual
}

func (r *redelivery) printOldRelay() {
	out := r.settings.out
	for _, rows := range r.oldRelay {
		out.Say("Left out %s of %s that your old relay had sent before the first start.", units.Rows(rows.Rows), rows.Table)
		if rest := rows.Rows - rows.Included; rest > 0 {
			out.Say("No command can select %d of them, because the table's order does not place them after a row with an id of its own.", rest)
		}
		if rows.Command != "" {
			out.Say("This command includes %s, and repeats the other selected rows of that table:", units.Rows(rows.Included))
			out.Exact(screen.Plain, "  ", rows.Command)
		}
	}
}
