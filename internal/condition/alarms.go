package condition

import (
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/alert"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
)

// These follow the rules for Prometheus. An alert waits two more minutes by itself.
const (
	startMayTake      = 2 * time.Minute // TidegateNoActiveInstance
	heartbeatMayLag   = 2 * time.Minute // TidegateHeartbeatLate
	restartsMayTake   = 3 * time.Minute // TidegateBridgeDown
	burstMayTake      = 3 * time.Minute // TidegateWALFullInFourHours and TidegateSlotFillsDisk
	stallMayLast      = 5 * time.Minute // TidegateSlotStalled
	parkingNearlyFull = 0.8             // TidegateParkingNearlyFull
)

const askBridge = "start the bridge if none runs. Otherwise run tidegate status beside the active one, and give the monitor its address with --listen"

// LoginRefused returns the finding of a monitor that cannot log in.
func LoginRefused() alert.Finding {
	return alert.Finding{
		Key: "login", Level: alert.Critical, Title: "PostgreSQL refuses the login of the monitor, which cannot watch without it",
		Next: "renew the password, key or certificate. Then start the monitor and the bridge again if they have ended",
	}
}

func (w *Watch) postgresDown(a *alarm) {
	a.first = w.facts.hasRole(health.RoleStandby) // Its own problem names no cause.
	if w.facts.LoginRefused {
		a.Finding, a.first = LoginRefused(), true
	}
}

func (w *Watch) slotGone(a *alarm) { a.AtOnce = w.slotHasExisted }

// forecast lets a bulk import pass.
func (w *Watch) forecast(a *alarm) {
	if a.found.forecast && w.since(a.graveSince) < burstMayTake {
		a.Level = alert.Warning
	}
}

func (w *Watch) stalled(a *alarm) { a.AtOnce = w.since(a.began) >= stallMayLast }

// otherSlotLost leaves out a slot that was lost before the monitor's start.
func (w *Watch) otherSlotLost(a *alarm) { a.AtOnce, a.quiet = true, !w.intact[a.found.subject] }

func (w *Watch) slotRetains(a *alarm) {
	w.forecast(a)
	w.standstill(a)
}

// backlog wants a backlog to have lasted, because rows may be old when they arrive, as at a first start.
func (w *Watch) backlog(a *alarm) {
	limits := w.facts.Limits
	a.criticalIf(a.found.IsGrave() && w.since(a.began) >= limits.Critical.Age-limits.Warn.Age)
	w.standstill(a)
}

// standstill makes an alarm critical if rows stand still. A bridge that the monitor cannot ask may know why they do.
func (w *Watch) standstill(a *alarm) {
	if !w.progress.standsStill(w.facts) {
		return
	}
	a.Level = alert.Critical
	if !w.bridgeHasAnswered || w.facts.hasRole(health.RoleStandby) {
		a.Next = askBridge
	}
}

// noBridge needs more evidence than silence, because the bridge's address is optional. That is an earlier answer, a slot that exists and is not
// read, or with polling rows that stand still.
func (w *Watch) noBridge(a *alarm) {
	switch r := w.facts.Slot; {
	case r != nil && isGone(r): // A start would not help.
		a.quiet = true
	case w.bridgeHasAnswered:
	case r != nil:
		a.quiet = !r.Exists
	default:
		a.quiet = !w.progress.standsStill(w.facts)
		a.Title, a.Next = "No bridge answers, and rows wait", askBridge
	}
}

// isGone reports whether a slot is lost, or is missing although it is no longer awaited.
func isGone(r *slotmonitor.Report) bool {
	return r.Level == slotmonitor.Lost || (!r.Exists && r.Level.Bad())
}

func (w *Watch) bridgeUnreachable(a *alarm) { a.quiet = !w.bridgeHasAnswered }

func (w *Watch) starting(a *alarm) {
	a.criticalIf(!w.facts.hasRole(health.RoleActive) && w.since(a.began) >= startMayTake)
}

func (w *Watch) restartLoop(a *alarm) {
	a.quiet = w.since(a.began) < restartsMayTake
	a.first = true
}

// rowsWait is critical with polling. With a slot, the rows of such an outbox are parked, and the others flow.
func (w *Watch) rowsWait(a *alarm) { a.criticalIf(w.facts.Config.Polls() || a.found.IsGrave()) }

// stale does not wait, because the events are wrong already.
func (w *Watch) stale(a *alarm) { a.AtOnce = true }

func (w *Watch) parked(a *alarm) {
	most := w.facts.Config.Park.MaxRows
	nearlyFull := float64(w.facts.Bridge.Parked) > parkingNearlyFull*float64(most)
	a.criticalIf(nearlyFull || a.found.IsGrave() || w.onlyParked > 0)
	if w.onlyParked > 0 && !a.found.IsGrave() {
		a.Title = "Rows were being parked, and still none is stored: " + a.Title
	}
	if a.Level == alert.Critical {
		a.Title += fmt.Sprintf("; at %s, the bridge stops", units.Rows(most))
	}
}

// uncounted counts only if no bridge has ever answered. Nothing is watched then.
func (w *Watch) uncounted(a *alarm) { a.quiet = w.bridgeHasAnswered }

func (w *Watch) lateHeartbeat(a *alarm) { a.criticalIf(w.since(a.began) >= heartbeatMayLag) }
