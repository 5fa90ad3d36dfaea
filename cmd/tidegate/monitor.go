package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/operate/monitor"
	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/slot"
)

func newMonitorCmd(s *settings) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "monitor",
		Short: "Monitor the replication slots and the bridge, and send alerts",
		Long: "Checks every replication slot of the server each monitor.interval: how much WAL it retains, when that reaches its limit, and why.\n" +
			"It needs no bridge, no NATS and no privilege except to log in. It logs each change of level, and serves /metrics, /livez, /readyz\n" +
			"and /status at --monitor-listen. If a bridge answers at http.listen, its status helps to find the cause.\n\n" +
			"It checks the source as tidegate status does, with a slot or with polling. It posts problems that persist to the chat webhook\n" +
			"at monitor.notify_url. Unless something has been critical for two minutes, it requests monitor.ping_url each minute,\n" +
			"and /alertz answers 200.\n\n" +
			"With --once it prints one table and exits: 0 if every slot is ok or warn, 3 if one is critical or lost, 5 if PostgreSQL cannot be\n" +
			"read. A forecast is printed only if a bridge has one, and does not change the level. If postgres.url lists standbys, it also\n" +
			"names a slot that one of them has kept from its time as the primary.",
		Example: "  tidegate monitor\n" +
			"  TIDEGATE_MONITOR_NOTIFY_URL=https://chat.example/hook tidegate monitor --test-notify\n" +
			"  tidegate monitor --once\n" +
			"  tidegate monitor --once --json | jq '.slots[] | select(.level != \"ok\")'",
		Args: noArgs,
	}
	s.addFlags(cmd)
	listen := cmd.Flags().String("monitor-listen", "127.0.0.1:9465", "address of the monitor's own HTTP server")
	once := cmd.Flags().Bool("once", false, "print the slots once and exit")
	tests := cmd.Flags().Bool("test-notify", false, "post one message to monitor.notify_url, and exit")
	asJSON := addJSON(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		cfg, _, err := s.load(cmd, waitsIf(!*once, pgsession.Unlimited()))
		if err != nil {
			return err
		}
		if *tests && cfg.Monitor.NotifyURL == "" {
			return usage("monitor: --test-notify needs monitor.notify_url", "set the variable TIDEGATE_MONITOR_NOTIFY_URL to the webhook of your chat")
		}
		if *tests {
			return testNotify(cmd.Context(), s.out, monitor.NewAlerter(cfg, s.logger(cmd, cfg.Log)))
		}
		if *asJSON && !*once {
			return &exitcode.Error{Code: exitcode.Usage, Err: errors.New("monitor: --json needs --once"), Hint: "without --once, /status serves JSON"}
		}

		o := bridgestatus.MonitorOptions(cfg, s.logger(cmd, cfg.Log))
		o.All = true
		if cfg.Polls() { // Every slot is then another's.
			o.Slot, o.Outboxes = "", nil
		}
		at := source.SlotConfig(cfg, o.Log)
		o.Connect = func(ctx context.Context) (*pgx.Conn, error) { return slot.ConnectSQL(ctx, at, "guard") } // a standby's slots retain WAL too
		if *once {
			cfg.AwaitPassword(cmd.Context())
			return monitorOnce(cmd, s.out, cfg, o, *asJSON)
		}
		return monitor.Serve(cmd.Context(), cfg, o, *listen)
	}
	return cmd
}

// testNotify posts one message to a chat.
func testNotify(ctx context.Context, out *screen.Screen, a *alert.Alerter) error {
	if err := a.Test(ctx); err != nil {
		return usage("post a test message: "+err.Error(), "check the URL, and that this machine can reach it. A webhook of Discord needs /slack at its end")
	}
	out.Verdict(screen.Good, "", "The server has accepted a test message. Check that it is in your chat.")
	return nil
}

// takeForecasts replaces the forecasts of a single look by those of a bridge, which may be nil.
func takeForecasts(reports []slotmonitor.Report, bridge *bridgestatus.Status) {
	if bridge == nil || bridge.Slot == nil {
		return
	}
	watched := []slotmonitor.Report{*bridge.Slot}
	if bridge.Server != nil {
		watched = append(watched, bridge.Server.OtherSlots...)
	}

	for _, w := range watched {
		if i := slices.IndexFunc(reports, func(r slotmonitor.Report) bool { return r.Slot == w.Slot }); i >= 0 {
			reports[i].ETA, reports[i].Watched = w.ETA, w.Watched
		}
	}
}

// monitorOnce prints the slots once. The exit code is 3 if any slot of the server is critical or lost. Those on standbys do not affect it. With
// asJSON, out discards the text.
func monitorOnce(cmd *cobra.Command, out *screen.Screen, cfg *config.Config, o slotmonitor.Options, asJSON bool) error {
	var bridge *bridgestatus.Status
	o.Bridge = func(ctx context.Context) *slotmonitor.Bridge {
		bridge, _ = bridgestatus.AskConfigured(ctx, cfg, cfg.HTTP.Listen) // The bridge is optional.
		if bridge == nil {
			return nil
		}
		return &bridge.Bridge
	}
	server := &slotmonitor.Server{} // without the other slots, which have their own lines
	o.SeenServer = func(seen *slotmonitor.Server) {
		server.Archiver, server.ArchiverUnknown = seen.Archiver, seen.ArchiverUnknown
	}

	reports, err := slotmonitor.Once(cmd.Context(), o, status.BetweenReads)
	if err != nil {
		return notSeen(err)
	}
	if len(reports) == 0 {
		return usage("monitor: this source polls its tables and has no slot", "tidegate status shows unpublished rows; without --once, the monitor alerts on them")
	}

	if bridge != nil {
		server.TakeArchiver(bridge.Server)
	}
	onStandbys := standbySlots(cmd.Context(), o)
	if asJSON {
		answer := map[string]any{"slots": reports}
		if len(onStandbys) > 0 {
			answer["standby_slots"] = onStandbys
		}
		if server.Archiver != nil {
			answer["failing_archiver"] = server.Archiver
		}
		if server.ArchiverUnknown != "" {
			answer["archiver_unknown"] = server.ArchiverUnknown
		}
		err = printJSON(cmd.OutOrStdout(), answer)
	}

	takeForecasts(reports, bridge)
	printSlots(out, reports, onStandbys, server, o)
	if err == nil && slices.ContainsFunc(reports, func(r slotmonitor.Report) bool { return r.Level.Bad() }) {
		err = &exitcode.Error{Code: exitcode.Found, Err: errReported}
	}
	return err
}

// standbySlots returns the slots of the bridge's name that standbys have kept. It logs the hosts that cannot be read.
func standbySlots(ctx context.Context, o slotmonitor.Options) []slotmonitor.StandbySlot {
	conn, err := o.Connect(ctx)
	if err != nil {
		o.Log.Warn("cannot read the slots of standbys", "error", err)
		return nil
	}
	defer func() { _ = conn.Close(ctx) }()
	found, unseen := slotmonitor.StandbySlots(ctx, conn, o.Slot)
	for _, err := range unseen {
		o.Log.Warn("cannot read the slots of standbys", "error", err)
	}
	return found
}

// notSeen returns the error for a server that cannot be inspected.
func notSeen(err error) error {
	if exitcode.Code(err) != exitcode.Unexpected {
		return err
	}
	return &exitcode.Error{Code: exitcode.Postgres, Err: err, Hint: "check postgres.url; any role that can log in will do"}
}

// printSlots prints a table of all slots.
func printSlots(out *screen.Screen, reports []slotmonitor.Report, onStandbys []slotmonitor.StandbySlot, server *slotmonitor.Server, o slotmonitor.Options) {
	var table [][]string
	var troubled []string
	worst, next := screen.Good, ""
	for i := range reports {
		r := &reports[i]
		left := r.Safe
		if condition.RoomMisleads(r, server, o.Limits) {
			left = slotmonitor.Unknown()
		}
		table = append(table, []string{
			string(r.Level), r.Slot, r.Type, readBy(r), sizeText(r.Retained), sizeText(r.Unconfirmed), sizeText(left), r.Forecast().Span("-"), slotState(r),
		})
		if r.Level == slotmonitor.OK {
			continue
		}
		troubled = append(troubled, r.Slot)
		if worst != screen.Bad {
			worst = toneOf(r.Level)
		}
		if r.Slot == o.Slot && r.Level == slotmonitor.Lost {
			next = incident.Command
		} else if r.Slot == o.Slot {
			next = "tidegate status"
		}
	}
	if out.IsTerminal() && len(troubled) > 0 { // in a pipe, the header is the first line
		out.Verdict(worst, "", units.Count(len(troubled), "slot needs", "slots need")+" attention: "+strings.Join(troubled, ", ")+".")
	} else if out.IsTerminal() && server.Archiver == nil {
		out.Verdict(worst, "", "No slot retains too much WAL.")
	}
	out.Table([]string{"LEVEL", "SLOT", "TYPE", "READ BY", "WAL HELD", "UNCONFIRMED", "LEFT", "FULL IN", "STATUS"}, table)
	for i := range reports {
		for _, line := range remarks(&reports[i]) {
			out.Say("slot %s: %s", reports[i].Slot, line)
		}
	}
	for _, s := range onStandbys {
		out.Say("slot %s: %s", s.Slot, s)
		out.Advice(screen.Plain, "slot "+s.Slot+": ", s.Advice())
	}
	for _, found := range condition.OtherWAL(server, o.Limits) {
		out.Say("%s.", found.Title)
		next = cmp.Or(next, found.Hint)
	}
	if server.ArchiverUnknown != "" {
		out.Say("Archiving was not checked: %s.", server.ArchiverUnknown)
	}
	out.Next(next)
}

func sizeText(n slotmonitor.Number) string { return strings.Replace(units.Size(n), "?", "-", 1) }

// remarks returns the lines that do not fit into the table.
func remarks(r *slotmonitor.Report) []string {
	lines := slices.Clone(r.Reasons)
	for _, c := range r.Causes {
		if !slices.Contains(lines, c.Text) {
			lines = append(lines, c.Text)
		}
	}
	if r.Orphan != "" {
		lines = append(lines, "orphan? "+r.Orphan+"; find out who owns slot "+r.Slot+": dropping it frees its WAL, but its reader loses every change that it has not read")
	}
	return lines
}

func readBy(r *slotmonitor.Report) string {
	if r.Holder == nil {
		return "none"
	}
	return fmt.Sprintf("pid %d", r.Holder.PID)
}

func slotState(r *slotmonitor.Report) string {
	switch {
	case !r.Exists:
		return "no such slot"
	case r.Invalid != "":
		return r.WALStatus + " (" + r.Invalid + ")"
	case r.WALStatus == "reserved" || r.WALStatus == "extended":
		return "has its WAL"
	case r.WALStatus == "unreserved":
		return "about to lose WAL"
	}
	return r.WALStatus
}
