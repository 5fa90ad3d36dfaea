package monitor

import (
	"fmt"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// These follow the rules for Prometheus. An alert waits two more minutes by itself.
const (
	startMayTake      = 2 * time.Minute // TidegateNoActiveInstance
	heartbeatLate     = time.Minute     // TidegateHeartbeatLate
	heartbeatMayLag   = 2 * time.Minute
	standstillAfter   = 8 * time.Minute // TidegateStandstill
	parkingNearlyFull = 0.8             // TidegateParkingNearlyFull
)

// Judge turns the findings of package status into those of an alert. It adds what only a series of checks shows, and what Prometheus
// pages for although tidegate status only warns.
type Judge struct {
	config *config.Config
	limits slotmonitor.Limits

	bridgeHasAnswered, slotHasExisted bool
	// holding has, for each condition that has held in this check, since when it has. held is the same for the check before.
	holding, held map[string]time.Time
	oldestRow     oldestRow
}

// NewJudge returns a Judge that has seen no check yet.
func NewJudge(cfg *config.Config, limits slotmonitor.Limits) *Judge {
	return &Judge{config: cfg, limits: limits}
}

// Findings returns what is wrong. judged is false while the first start of a bridge is still awaited.
func (j *Judge) Findings(c Check) (all []alert.Finding, judged bool) {
	j.held, j.holding = j.holding, map[string]time.Time{}
	f := j.facts(c)

	for _, found := range status.ByUrgency(f) {
		switch {
		case found.Kind == status.PostgresDown && c.LoginRefused:
			all = slices.Insert(all, 0, loginRefused())
		case j.counts(&found, f):
			all = append(all, j.asAlert(&found, f))
		}
	}
	all = slices.Concat(all, j.lateHeartbeat(f, all), j.retainedWAL(c.Slots))
	if c.Answer != nil {
		all = append(all, consumersInTrouble(c.Answer.Consumers)...)
	}

	awaitsSlot := f.Slot != nil && !f.Slot.Exists && !j.bridgeHasAnswered
	return all, len(all) > 0 || !awaitsSlot
}

// facts returns a check as package status needs it.
func (j *Judge) facts(c Check) *status.Facts {
	f := &status.Facts{Config: j.config, PostgresErr: c.Err, Backlog: c.Backlog}
	if len(c.Slots) > 0 && c.Slots[0].Own {
		f.Slot = &c.Slots[0]
		j.slotHasExisted = j.slotHasExisted || f.Slot.Exists
	}
	f.HasCheckpoint = j.slotHasExisted

	if c.Answer == nil {
		f.Backlog = j.oldestRow.asWatched(c.Backlog)
		return f
	}
	j.bridgeHasAnswered = true
	f.Backlog = withoutBackdating(c.Backlog)
	f.Bridge, f.Tables, f.Unsent = &c.Answer.Bridge, c.Answer.Tables, c.Answer.Unsent
	return f
}

// counts reports whether a finding belongs into an alert. The bridge's address is optional, so silence there needs more evidence.
func (j *Judge) counts(found *status.Finding, f *status.Facts) bool {
	switch {
	case found.Kind == status.BridgeUnreachable:
		return j.bridgeHasAnswered
	case found.Kind != status.NoBridge:
		return found.Level != slotmonitor.OK || found.IsGrave()
	case f.Slot != nil && (f.Slot.Level == slotmonitor.Lost || !f.Slot.Exists && f.Slot.Level.Bad()): // A start would not help.
		return false
	case j.bridgeHasAnswered:
		return true
	case f.Slot != nil:
		return f.Slot.Exists
	}
	return f.Backlog != nil && f.Backlog.Age.Known() && f.Backlog.Age.Duration() >= j.config.Monitor.Critical.Inactive
}

func (j *Judge) asAlert(found *status.Finding, f *status.Facts) alert.Finding {
	a := alert.Finding{Key: found.Title, Level: levelOf(j.isCritical(found, f)), Title: found.Title, Next: found.Next(), Since: found.Since}

	switch found.Kind {
	case status.SlotLost:
		a.AtOnce = true
	case status.SlotMissing:
		a.AtOnce = j.slotHasExisted
	case status.NoBridge: // The flag of tidegate status that its hint names is not the monitor's.
		a.Key = fmt.Sprint(found.Kind)
		a.Next = "read the last line of the bridge's log, and start it again with " + found.Command
	case status.BridgeUnreachable:
		a.Next = "check that the bridge at the monitor's http.listen runs"
	case status.SlotRetains, status.Backlog, status.Parked, status.Unsent: // Their titles have numbers.
		a.Key = fmt.Sprint(found.Kind)
	}
	if found.Kind == status.Parked && a.Level == alert.Critical {
		a.Title += fmt.Sprintf("; at %d rows, the bridge stops", j.config.Park.MaxRows)
	}
	return a
}

// isCritical reports whether Prometheus pages for a finding, or will soon.
func (j *Judge) isCritical(found *status.Finding, f *status.Facts) bool {
	switch found.Kind {
	case status.Parked:
		nearlyFull := float64(f.Bridge.Parked) > parkingNearlyFull*float64(j.config.Park.MaxRows)
		return j.lasts("parking", found.IsGrave(), standstillAfter) || nearlyFull
	case status.Starting:
		return j.lasts("starting", f.Bridge.Role != string(health.RoleActive), startMayTake)
	case status.SlotRetains:
		return j.standsStill(f, f.Slot.Backlog) || j.isCriticalSlot(f.Slot, found.Level, j.limits)
	case status.Backlog:
		return j.standsStill(f, f.Backlog) || found.IsGrave()
	case status.RowsWait: // With a slot, the rows of such an outbox are parked, and the others flow.
		return j.config.Polls() || found.IsGrave()
	}
	return found.IsGrave()
}

// standsStill reports whether rows have been waiting for long, while the bridge has stored none.
func (j *Judge) standsStill(f *status.Facts, b *slotmonitor.Backlog) bool {
	if f.Bridge == nil || b == nil {
		return false
	}
	mayBeParked := j.config.Polls() && f.Bridge.Parked > 0
	waits := b.Age.Known() && b.Age.Duration() >= j.config.Monitor.Warn.Age && !mayBeParked
	return j.lasts("standstill", waits && f.Bridge.Rate == 0, standstillAfter)
}

// lateHeartbeat returns a finding if heartbeats do not come back, and none of the others explains that.
func (j *Judge) lateHeartbeat(f *status.Facts, others []alert.Finding) []alert.Finding {
	late := f.Bridge != nil && f.Bridge.Heartbeat.Known() && f.Bridge.Heartbeat.Duration() > heartbeatLate
	explained := slices.ContainsFunc(others, func(other alert.Finding) bool { return other.Level == alert.Critical })
	if !j.lasts("heartbeat", late && !explained, heartbeatMayLag) {
		return nil
	}

	title := "No heartbeat has come back through the slot for " + f.Bridge.Heartbeat.Span("") + ", so rows are delayed too"
	return []alert.Finding{{Key: "heartbeat", Level: alert.Critical, Title: title}}
}

// lasts reports whether a condition has held in every check for a time.
func (j *Judge) lasts(name string, holds bool, span time.Duration) bool {
	if !holds {
		return false
	}
	since, known := j.held[name]
	if !known {
		since = time.Now()
	}
	j.holding[name] = since
	return time.Since(since) >= span
}

func consumersInTrouble(d *consumers.Digest) (all []alert.Finding) {
	if d == nil {
		return nil
	}
	for _, c := range d.Worst {
		all = append(all, alert.Finding{
			Key: "consumer " + c.Name, Level: levelOf(c.Level == consumers.Critical),
			Title: "Consumer " + c.Name + ": " + c.Problem, Next: "tidegate consumers",
		})
	}
	return all
}

func loginRefused() alert.Finding {
	return alert.Finding{
		Key: "login", Level: alert.Critical, Title: "PostgreSQL refuses the login of the monitor, which cannot watch without it",
		Next: "renew the password, key or certificate. Then start the monitor and the bridge again if they have ended",
	}
}

func levelOf(critical bool) alert.Level {
	if critical {
		return alert.Critical
	}
	return alert.Warning
}
