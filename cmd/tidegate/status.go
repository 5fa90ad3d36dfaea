package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"

	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

func newStatusCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "status",
		Short: "Show the state of the slot, the backlog and the bridge",
		Long: "Shows on one screen how much WAL the slot retains, when that reaches its limit and why, how many rows are not published yet, and\n" +
			"what the bridge is doing. It asks the bridge at http.listen (or --bridge). If no bridge answers, it reads the slot from PostgreSQL,\n" +
			"so it works while either is down; the forecast is then based on one second of growth. With source.kind: poll it shows the\n" +
			"unpublished rows and the bridge. Each published table has a line with its state and the progress of its copy.\n\n" +
			"The level is the worst of all parts: critical while the bridge cannot publish or a table is suspended, and at least warn with\n" +
			"parked rows or without a bridge.\n" +
			"Exit code 0: the level is ok or warn. 3: it is critical or lost. 5: neither the bridge nor PostgreSQL answers.\n\n" +
			"With --ready it only asks the bridge whether it is ready, as /readyz does, and exits with 0 or 3. Use it as the health check of a\n" +
			"container, whose image has no shell.",
		Example: "  tidegate status\n" +
			"  tidegate status --watch\n" +
			"  tidegate status --json | jq .slot.eta_seconds",
		Args: noArgs,
	}
	s.addFlags(cmd)
	bridge := cmd.Flags().String("bridge", "", "address of the bridge's HTTP server (default http.listen)")
	watch := cmd.Flags().Bool("watch", false, "refresh every 2 seconds until Ctrl-C")
	ready := cmd.Flags().Bool("ready", false, "only ask the bridge whether it is ready; exit code 3 if it is not")
	asJSON := addJSON(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, _, err := s.load(cmd)
		if err != nil {
			return err
		}
		cfg.AwaitPassword(cmd.Context())
		if *bridge == "" {
			*bridge = cfg.HTTP.Listen
		}
		if *ready {
			return showReady(cmd.Context(), cmd.OutOrStdout(), cfg, *bridge)
		}
		show := func(ctx context.Context) error { return showStatus(ctx, cmd.OutOrStdout(), cfg, *bridge, *asJSON) }
		if *watch {
			return showAgain(cmd.Context(), cmd.OutOrStdout(), show)
		}
		return show(cmd.Context())
	}
	return cmd
}

// showReady prints the role and the problems of the bridge, and returns an error unless it is ready.
func showReady(ctx context.Context, w io.Writer, cfg *config.Config, listen string) error {
	st, err := status.Ask(ctx, cfg, listen)
	if err != nil {
		return &exitcode.Error{Code: exitcode.Found, Err: err}
	}
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	printRole(lines(t), &st.Bridge)
	if err := t.Flush(); err != nil || st.Bridge.Ready {
		return err
	}
	return &exitcode.Error{Code: exitcode.Found, Err: errReported}
}

// statusEvery is the refresh interval of --watch.
const statusEvery = 2 * time.Second

// showAgain calls show repeatedly until ctx ends. Findings and errors do not end it.
func showAgain(ctx context.Context, w io.Writer, show func(context.Context) error) error {
	tick := time.NewTicker(statusEvery)
	defer tick.Stop()
	for {
		if screen := terminal(w); screen != nil {
			fmt.Fprint(screen, "\x1b[H\x1b[2J")
		}
		if err := show(ctx); err != nil && exitcode.Code(err) != exitcode.Found && ctx.Err() == nil {
			fmt.Fprintln(w, err)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

func showStatus(ctx context.Context, w io.Writer, cfg *config.Config, listen string, asJSON bool) error {
	if cfg.Polls() {
		return showPolled(ctx, w, cfg, listen, asJSON)
	}
	st := status.Read(ctx, cfg, listen)
	var err error
	if asJSON {
		err = printJSON(w, st)
	} else {
		err = printStatus(w, st, cfg)
	}
	switch {
	case err != nil:
		return err
	case st.Slot == nil && st.Bridge == nil && ctx.Err() == nil:
		return &exitcode.Error{Code: exitcode.Postgres, Err: fmt.Errorf("neither the bridge nor PostgreSQL answers: %s", st.SlotUnknown)}
	case st.Level.Bad():
		return &exitcode.Error{Code: exitcode.Found, Err: errReported}
	}
	return nil
}

// printStatus prints the status as text that fits on one screen.
func printStatus(w io.Writer, st *status.Status, cfg *config.Config) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	line := lines(t)
	printLevel(line, st.Summary)
	if st.Slot != nil {
		printSlot(line, st.Slot)
	} else {
		line("slot", "%s: not known: %s", cfg.Slot.Name, firstLine(st.SlotUnknown))
	}
	if st.Bridge != nil {
		printBridge(line, st.Bridge)
	} else {
		line("bridge", "not reached: %s", firstLine(st.BridgeUnknown))
	}
	printTableStates(line, st)
	return t.Flush()
}

func printTableStates(line liner, st *status.Status) {
	if st.TablesUnknown != "" {
		line("tables", "not known: %s", firstLine(st.TablesUnknown))
	} else if st.TablesSaved {
		line("tables", "as of the last checkpoint")
	}
	for _, t := range st.Tables {
		line("table", "%s: %s", t.Table, strings.TrimSuffix(t.State+", "+t.Copied(), ", "))
		if t.Problem != "" {
			line("", "%s", printable([]byte(t.Problem)))
		}
	}
}

func firstLine(text string) string {
	first, _, _ := strings.Cut(text, "\n")
	return first
}

type liner func(what, format string, args ...any)

// lines returns a function that writes one line with two columns.
func lines(w io.Writer) liner {
	return func(what, format string, args ...any) { fmt.Fprintf(w, "%s\t%s\n", what, fmt.Sprintf(format, args...)) }
}

func printLevel(line liner, s status.Summary) {
	line("level", "%s", strings.ToUpper(string(s.Level)))
	for _, why := range s.Reasons {
		line("", "%s", why)
	}
}

func printSlot(line liner, r *slotmonitor.Report) {
	for i, c := range r.Causes {
		if i == 0 {
			line("cause", "%s", c.Text)
		} else {
			line("", "%s", c.Text)
		}
	}
	if !r.Exists {
		line("slot", "%s: does not exist", r.Slot)
		return
	}
	line("slot", "%s (%s), %s, confirmed %s", r.Slot, r.Plugin, slotState(r), cmp.Or(r.Confirmed, "nothing"))
	switch {
	case r.Holder != nil:
		line("held by", "pid %d %s", r.Holder.PID, strings.TrimSpace(r.Holder.Application+" "+r.Holder.Address))
	case r.Inactive.Known():
		line("held by", "none, inactive for %s", r.Inactive.Span(""))
	default:
		line("held by", "none")
	}
	if r.Level == slotmonitor.Lost {
		line("WAL held", "none: the slot is lost")
	} else {
		line("WAL held", "%s (%s unconfirmed), %s", slotmonitor.Size(r.Retained), slotmonitor.Size(r.Unconfirmed), limitText(r))
		line("growth", "%s", growthText(r))
	}
	if b := r.Backlog; b != nil {
		line("backlog", "%s", backlogText(b))
	}
}

func limitText(r *slotmonitor.Report) string {
	if !r.Limit.Known() {
		return "no limit: neither max_slot_wal_keep_size nor monitor.wal_limit is set"
	}
	return fmt.Sprintf("%.0f%% of %s (%s), %s left", 100*float64(r.Used), slotmonitor.Size(r.Limit), r.LimitFrom, slotmonitor.Size(r.Safe))
}

// growthText returns growth rates, each with the time over which it was measured. That is shorter than the window at first.
func growthText(r *slotmonitor.Report) string {
	text := "not known yet"
	if r.Growth5m.Known() {
		text = fmt.Sprintf("%s/s over %s", slotmonitor.Size(r.Growth5m), slotmonitor.Span(min(r.Watched.Duration(), 5*time.Minute)))
	}
	if r.Growth1h.Known() && r.Watched.Duration() > 5*time.Minute {
		text += fmt.Sprintf(", %s/s over %s", slotmonitor.Size(r.Growth1h), slotmonitor.Span(r.Watched.Duration()))
	}
	if r.ETA.Known() {
		return text + "; full in " + r.ETA.Span("")
	}
	return text + "; the limit is not in sight"
}

func backlogText(b *slotmonitor.Backlog) string {
	if !b.Rows.Known() {
		return "not known: " + firstLine(b.Why)
	}
	text := fmt.Sprintf("%.0f rows", float64(b.Rows))
	if b.More {
		text = "more than " + text
	}
	if b.Rows > 0 && b.Age.Known() {
		text += ", the oldest " + b.Age.Span("")
	}
	return text
}

// printRole prints whether the bridge is active, and its problems.
func printRole(line liner, b *slotmonitor.Bridge) {
	line("bridge", "%s", strings.TrimSpace(b.Role+" "+b.Holder))
	for _, p := range append(b.Problems, b.Degraded...) {
		if p.What != health.ProblemUnsent { // the level's reasons have it
			line("", "%s: %s (for %s)", p.What, p.Why, slotmonitor.Span(time.Since(p.Since)))
		}
	}
}

func printBridge(line liner, b *slotmonitor.Bridge) {
	brief := *b // tables have lines of their own
	brief.Degraded = slices.DeleteFunc(slices.Clone(b.Degraded), func(p health.Problem) bool { return p.What == health.ProblemTables })
	printRole(line, &brief)
	if b.Role == "active" {
		line("in flight", "%d rows, %s of %s; %s rows per second", b.Rows, slotmonitor.Size(slotmonitor.Number(b.Bytes)), slotmonitor.Size(slotmonitor.Number(b.Budget)), b.Rate.Count())
		if b.HotRows > 1 {
			line("hottest", "%d rows of one aggregate", b.HotRows)
		}
	}
	line("checkpoint", "%s ago", b.CheckpointAge.Span("?"))
	line("heartbeat", "%s", b.Heartbeat.Span("?"))
	line("parked", "%s", parkedCount(b))
}

// parkedCount counts the parked rows of a bridge apart from those that wait behind them.
func parkedCount(b *slotmonitor.Bridge) string {
	text := count(b.Parked-b.Waiting, "row", "rows")
	if b.Waiting > 0 {
		text += fmt.Sprintf(", and %d waiting", b.Waiting)
	}
	return text
}
