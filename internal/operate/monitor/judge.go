package monitor

import (
	"fmt"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/operate/status"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// These follow the rules for Prometheus. An alert waits two more minutes by itself.
const (
	startMayTake      = 2 * time.Minute // TidegateNoActiveInstance
	heartbeatLate     = time.Minute     // TidegateHeartbeatLate
	heartbeatMayLag   = 2 * time.Minute
	standstillAfter   = 8 * time.Minute  // TidegateStandstill
	steadyAfter       = 90 * time.Second // TidegateBridgeDown
	restartsMayTake   = 3 * time.Minute
	parkingNearlyFull = 0.8 // TidegateParkingNearlyFull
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
	progress      progress
	// active is the last answer that was not from a standby.
	active   *relay.Status
	activeAt time.Time
}

// NewJudge returns a Judge that has seen no check yet.
func NewJudge(cfg *config.Config, limits slotmonitor.Limits) *Judge {
	return &Judge{config: cfg, limits: limits}
}

// Findings returns what is wrong. judged is false while the first start of a bridge is still awaited. The caller must then not report the empty
// result as healthy. Each call advances the Judge's timers, so call it once for each check, from one goroutine.
func (j *Judge) Findings(c Check) (all []alert.Finding, judged bool) {
	j.held, j.holding = j.holding, map[string]time.Time{}
	all = j.restartLoop(c.Answer)

	c.Answer = j.preferActive(c.Answer)
	f := j.facts(c)
	j.progress.observe(c, f)

	for _, found := range status.ByUrgency(f) {
		switch {
		case found.Kind == status.PostgresDown && c.LoginRefused:
			all = slices.Insert(all, 0, loginRefused())
		case found.Kind == status.PostgresDown && isStandby(f.Bridge): // Its own problem names no cause.
			all = slices.Insert(all, 0, j.asAlert(&found, f))
		case j.counts(&found, f):
			all = append(all, j.asAlert(&found, f))
		}
	}
	all = slices.Concat(all, j.uncounted(c.BacklogErr), j.lateHeartbeat(f, all), j.retainedWAL(c.Slots))
	if c.Answer != nil {
		all = append(all, consumersInTrouble(c.Answer.Consumers)...)
	}

	awaitsSlot := f.Slot != nil && !f.Slot.Exists && !j.bridgeHasAnswered
	return all, len(all) > 0 || !awaitsSlot
}

// preferActive replaces the answer of a healthy standby by a recent one of the active bridge. One address may lead to both in turn.
// It remembers each answer that is not a standby's. nil stays nil.
func (j *Judge) preferActive(answer *relay.Status) *relay.Status {
	const recent = time.Minute
	switch {
	case answer == nil:
	case !isStandby(&answer.Bridge):
		j.active, j.activeAt = answer, time.Now()
	case len(answer.Bridge.Problems) == 0 && time.Since(j.activeAt) < recent:
		return j.active
	}
	return answer
}

// facts returns a check as package status needs it. It also updates what the Judge has seen of bridge, slot and oldest row. The monitor reads no
// NATS, so a slot that it has once seen stands in for the checkpoint.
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
	f.Bridge = &c.Answer.Bridge
	f.Tables, f.Unsent = c.Answer.Tables, c.Answer.Unsent
	return f
}

// counts reports whether a finding belongs into an alert. The bridge's address is optional, so silence there needs more evidence.
// That is an earlier answer, a slot that exists and is not read, or with polling rows that stand still.
func (j *Judge) counts(found *status.Finding, f *status.Facts) bool {
	switch {
	case found.Kind == status.BridgeUnreachable:
		return j.bridgeHasAnswered
	case found.Kind != status.NoBridge:
		return found.Level != slotmonitor.OK || found.IsGrave()
	case f.Slot != nil && isGone(f.Slot): // A start would not help.
		return false
	case j.bridgeHasAnswered:
		return true
	case f.Slot != nil:
		return f.Slot.Exists
	}
	return j.progress.lacksFor() >= unseenStandstillAfter
}

// isGone reports whether a slot is lost, or is missing although it is no longer awaited.
func isGone(r *slotmonitor.Report) bool {
	return r.Level == slotmonitor.Lost || (!r.Exists && r.Level.Bad())
}

// asAlert converts a finding. Its Key must stay the same from check to check while the problem lasts.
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
		if j.config.Polls() && !j.bridgeHasAnswered {
			a.Title, a.Next = "No bridge answers, and rows wait", askBridge
		}
	case status.BridgeUnreachable:
		a.Next = "check that the bridge at the monitor's http.listen runs"
	case status.SlotRetains, status.Backlog, status.Parked, status.Unsent: // Their titles have numbers.
		a.Key = fmt.Sprint(found.Kind)
	}
	if (found.Kind == status.SlotRetains || found.Kind == status.Backlog) && j.waitsUnseen(f) {
		a.Next = askBridge
	}
	if found.Kind == status.Parked && a.Level == alert.Critical {
		a.Title += fmt.Sprintf("; at %s, the bridge stops", units.Rows(j.config.Park.MaxRows))
	}
	return a
}

// isCritical reports whether Prometheus pages for a finding, or will soon.
// It advances the timers of lasts. Findings of the kinds Parked and Starting imply f.Bridge, and SlotRetains implies f.Slot.
func (j *Judge) isCritical(found *status.Finding, f *status.Facts) bool {
	switch found.Kind {
	case status.Parked:
		nearlyFull := float64(f.Bridge.Parked) > parkingNearlyFull*float64(j.config.Park.MaxRows)
		return j.lasts("parking", found.IsGrave(), standstillAfter) || nearlyFull
	case status.Starting:
		return j.lasts("starting", f.Bridge.Role != string(health.RoleActive), startMayTake)
	case status.SlotRetains:
		return j.isCriticalSlot(f.Slot, found.Level, j.limits) || j.standsStill(f)
	case status.Backlog: // Rows may be old when they arrive, as at a first start. So the backlog must also have lasted.
		hasLasted := j.lasts("backlog", true, j.limits.Critical.Age-j.limits.Warn.Age)
		return j.standsStill(f) || (found.IsGrave() && hasLasted)
	case status.RowsWait: // With a slot, the rows of such an outbox are parked, and the others flow.
		return j.config.Polls() || found.IsGrave()
	}
	return found.IsGrave()
}

// lateHeartbeat returns a finding if heartbeats do not come back, and none of the others explains that. While events are stored,
// a heartbeat only waits behind an import or an initial copy.
func (j *Judge) lateHeartbeat(f *status.Facts, others []alert.Finding) []alert.Finding {
	late := f.Bridge != nil && f.Bridge.Heartbeat.Known() && f.Bridge.Heartbeat.Duration() > heartbeatLate
	explained := slices.ContainsFunc(others, func(other alert.Finding) bool { return other.Level == alert.Critical })
	if !j.lasts("heartbeat", late && !stores(f.Bridge) && !explained, heartbeatMayLag) {
		return nil
	}

	title := "No heartbeat has come back through the slot for " + f.Bridge.Heartbeat.Span("") + ", so rows are delayed too"
	return []alert.Finding{{Key: "heartbeat", Level: alert.Critical, Title: title}}
}

// lasts reports whether a condition has held in every check for a time.
// It also runs the timer of that name. A check that calls neither lasts nor keep for it resets it, also if only || or && has skipped the call.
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

// keep lets a condition go on that this check cannot see.
func (j *Judge) keep(name string) {
	if since, known := j.held[name]; known {
		j.holding[name] = since
	}
}

// restartLoop returns a finding if every answer for minutes has come from a process that had just started. answer may be nil.
func (j *Judge) restartLoop(answer *relay.Status) []alert.Finding {
	if answer == nil {
		j.keep("restarts")
		return nil
	}

	isNew := answer.Uptime > 0 && answer.Uptime.Duration() < steadyAfter
	if !j.lasts("restarts", isNew, restartsMayTake) {
		return nil
	}
	return []alert.Finding{{
		Key: "restarts", Level: alert.Critical, Title: "No bridge stays up",
		Next: "read the last line that the bridge has logged before a restart, and check whether it runs out of memory",
	}}
}

// uncounted returns a finding if polled rows cannot be counted, and no bridge has ever answered. Nothing is watched then.
func (j *Judge) uncounted(err error) []alert.Finding {
	if err == nil || j.bridgeHasAnswered {
		return nil
	}

	found := alert.Finding{Key: "count", Level: alert.Critical, Title: "The monitor cannot count the unpublished rows", Next: "tidegate doctor"}
	switch {
	case pgsession.IsLockTimeout(err):
		found.Title, found.Next = "An outbox is locked, so its rows wait", pgsession.UnlockAdvice
	case errorpolicy.PostgresFault(err) == errorpolicy.PostgresPermission:
		found.Title += ", because its role lacks a privilege in PostgreSQL"
	}
	return []alert.Finding{found}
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
