package doctor

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/start"
	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/condition"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/pg/invalidation"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/slot"
)

func checkSlot(ctx context.Context, f *Facts) []Finding {
	name := f.slot.Slot
	if err := slot.ValidName(name); err != nil {
		return one(found(Fail, cause(err), step(Config, "slot.name: tidegate")))
	}
	if f.server.Slot == nil {
		return one(ok("slot %s does not exist yet", name)) // the check "start" finds out whether it can be created
	}

	if lost := f.lostSlot(); lost != nil {
		prevent := step(Do, "%s, so that it does not happen again", invalidation.Advice(lost.Reason, lost.Err))
		return one(found(Fail, oneLine(lost), append(f.replaceSlot(), prevent)...))
	}
	if r := f.refused("slot " + name); r != nil {
		return one(found(Fail, "slot "+name+": "+r.Seen, otherSlot(f.slot.Slot, f.server, f.database)...))
	}

	if f.server.Slot.ActivePID != 0 {
		return one(f.holder(ctx))
	}
	if why := source.Undecodable(ctx, f.config, gatherTimeout/2); why != "" {
		return one(found(Fail, why, f.replaceSlot()...))
	}
	return one(ok("slot %s is free, confirmed up to LSN %s", name, f.server.Slot.Confirmed))
}

func (f *Facts) lostSlot() *slot.LostError {
	for _, err := range f.server.Problems(f.slot) {
		var lost *slot.LostError
		if errors.As(err, &lost) {
			return lost
		}
	}
	return nil
}

// usableSlot reports whether the slot exists and is of a kind that the bridge can read. It may be lost, or another source's.
func (f *Facts) usableSlot() bool {
	return f.server.Slot != nil && f.refused("slot "+f.slot.Slot) == nil
}

// ownsSlot reports whether the source's checkpoint names the configured slot in this database. Nothing else proves whose a slot is.
// It is false in doubt, so that no fix harms the slot of another reader.
func (f *Facts) ownsSlot() bool {
	switch {
	case f.checkpoint == nil || f.server == nil:
		return false
	case f.walsender != nil: // it shows the system identifier to every role
		return history.Relate(f.checkpoint, f.walsender).OfSlot()
	}
	return f.server.SystemID != "" && history.Relate(f.checkpoint, history.Named(f.server, f.slot.Slot)).OfSlot()
}

// otherSlot returns the step that configures a free slot name and leaves the existing slot alone.
func otherSlot(slotName string, server *slot.Server, db database) []Step {
	taken := []string{slotName}
	for _, s := range db.slots {
		taken = append(taken, s.Name)
	}
	return []Step{step(Config, "slot.name: %s", detect.FreeSlotName(slotName, server.Database, taken))}
}

// holder returns the finding for the process that reads the slot: a bridge or another program. The slot must exist, and be active.
func (f *Facts) holder(ctx context.Context) Finding {
	pid := f.server.Slot.ActivePID
	var app *string
	if err := f.sql.QueryRow(ctx, `SELECT application_name FROM pg_stat_activity WHERE pid = $1`, int32(pid)).Scan(&app); err != nil || app == nil {
		return couldNotCheck(fmt.Sprintf("which program reads slot %s: process %d", f.slot.Slot, pid), nil,
			letMonitor(f.database.role)...)
	}

	if *app == slot.AppName(f.slot.Slot) {
		finding := ok("slot %s is held by a running bridge, process %d", f.slot.Slot, pid)
		finding.bridgeRuns = true
		return finding
	}

	seen := fmt.Sprintf("slot %s is in use by process %d (%q), which is not a bridge", f.slot.Slot, pid, *app)
	if f.ownsSlot() {
		return found(Fail, seen, step(Do, "stop that program, and give it a slot of its own: the checkpoint of source %s names this one", f.config.Source.Name))
	}
	return found(Fail, seen, f.leaveSlot()...)
}

func checkRetained(ctx context.Context, f *Facts) []Finding {
	v, err := slotmonitor.ReadView(ctx, f.sql)
	if err != nil {
		return one(couldNotCheck("how much WAL the slot retains", err))
	}

	all := f.retainedBySlot(v)
	o := bridgestatus.MonitorOptions(f.config, nil)
	_, server := slotmonitor.NewSeries(o).Add(v, nil)
	if server.ArchiverUnknown != "" {
		bridge, err := bridgestatus.Ask(ctx, f.config.HTTP.Listen)
		if err == nil && bridge.Bridge.Source == f.config.Source.Name {
			server.TakeArchiver(bridge.Server)
		}
	}

	for _, other := range condition.OtherWAL(server, o.Limits) {
		all = append(all, found(Warn, other.Reasons[0], step(Do, "%s", other.Hint)))
	}
	if server.ArchiverUnknown != "" {
		unseen := "whether archiving keeps up: " + server.ArchiverUnknown
		all = append(all, couldNotCheck(unseen, nil, step(Do, "let an administrator grant pg_monitor to this role, or watch the server's disk")))
	}
	return all
}

func (f *Facts) retainedBySlot(v *slotmonitor.View) []Finding {
	s := v.Slot(f.slot.Slot)
	if s == nil {
		return one(ok("no slot yet"))
	}

	monitor := f.config.Monitor
	usage := slotmonitor.Limits{WALLimit: monitor.WALLimit}.Usage(v, s)
	retained := usage.Retained
	reaches := func(share float64) bool { return share > 0 && float64(usage.Used) >= share }
	advance := step(Do, "start the bridge")
	if s.Holder != nil {
		advance = step(Do, "the slot is being read: tidegate status shows what holds it back")
	}

	switch {
	case s.Lost():
		return one(notChecked("the slot is lost (slot)"))
	case s.WALStatus == "unreserved":
		return one(found(Fail, fmt.Sprintf("unreserved, %s retained: the next checkpoint of PostgreSQL may remove WAL that the slot needs", units.Size(retained)),
			append(f.setting("max_slot_wal_keep_size", fmt.Sprintf("%.0fGB", math.Ceil(2*float64(retained)/(1<<30))), false), advance)...))
	case reaches(monitor.Warn.Used), reaches(monitor.Critical.Used):
		return one(found(Warn, fmt.Sprintf("%s retained, %s", units.Size(retained), usage.LimitText()), advance))
	case s.WALStatus == "extended":
		return one(found(Warn, fmt.Sprintf("extended: %s retained, more than max_wal_size", units.Size(retained)),
			step(Do, "start the bridge, or check its log for what it is waiting for")))
	}
	return one(ok("%s: %s retained, %s of it unconfirmed", s.WALStatus, units.Size(retained), units.Size(v.Unconfirmed(s))))
}

// checkHistory compares the database with the one that the checkpoint belongs to.
func checkHistory(_ context.Context, f *Facts) []Finding {
	cp := f.checkpoint
	var renamed *earlier.SourceNameError
	switch {
	case errors.As(f.sourceNameErr, &renamed):
		return one(found(Fail, oneLine(renamed), step(Config, "source.name: %s", renamed.Former), step(Do, "%s", renamed.Hint())))
	case f.sourceNameErr != nil:
		return one(couldNotCheck("whether the slot was used under another source name", f.sourceNameErr))
	case cp == nil:
		return one(ok("no checkpoint of source %s yet", f.config.Source.Name))
	case cp.Phase != "":
		return one(ok("a first start or a replay of source %s is not finished (%s)", cp.Source, cp.Phase))
	case f.server.Slot == nil:
		return one(notChecked("there is no slot (start)"))
	}

	err := start.HistoryError(cp, f.walsender)
	if err == nil {
		return one(ok("the checkpoint of source %s belongs to this database", cp.Source))
	}
	if !history.Relate(cp, f.walsender).OfDatabase() {
		return one(found(Fail, oneLine(err), step(Config, "source.name: %s", otherSource(f.config)), step(Do, "%s", exitcode.Hint(err))))
	}
	return one(found(Fail, oneLine(err), append(f.recover(), step(Do, "%s", exitcode.Hint(err)))...))
}

func otherSource(cfg *config.Config) string { return cfg.Source.Name + "_copy" }
