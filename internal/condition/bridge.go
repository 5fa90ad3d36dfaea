package condition

import (
	"cmp"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/publish"
)

// bridge judges what the bridge reports of itself. It also reports StreamErrs, but only if a bridge answers.
func (f *Facts) bridge() (all []Finding) {
	b := f.Bridge
	if b == nil {
		return f.withoutBridge()
	}

	for _, err := range f.StreamErrs {
		if fault := natsfault.Of(err); fault == "" || fault != f.natsFault() { // otherwise a problem of the bridge says it
			all = append(all, ownNATSFailure(StreamUnreadable, slotmonitor.Critical, "a stream cannot be read", err))
		}
	}

	for _, p := range b.Problems {
		all = append(all, f.explained(p))
	}
	if len(b.Problems) == 0 {
		all = append(all, f.readiness()...)
	}

	for _, p := range b.Degraded {
		if !hasOwnFinding(b, p) {
			all = append(all, f.escalated(p))
		}
	}
	return all
}

// escalated returns the finding for a restriction. A polled outbox that is stopped or locked may hide the age of its rows. So the time for which it has
// been stopped takes the place of that age.
func (f *Facts) escalated(p health.Problem) Finding {
	found := restriction(p)
	name, _ := nameOf(p)
	isStopped := name == health.ProblemOutbox || name == health.ProblemLock || name == health.ProblemForeign || name == health.ProblemMark
	if isStopped && f.Config.Polls() && f.hasLastedTooLong(p) {
		found.Level = slotmonitor.Critical
	}
	return found
}

// noBridge returns the finding for a bridge that does not answer. It is only a warning, because the bridge may run on another machine. If the slot
// is being read, the kind is BridgeUnreachable.
func (f *Facts) noBridge() Finding {
	found := Finding{
		Kind: NoBridge, Level: slotmonitor.Warn, Reasons: []string{"no bridge answers: start one, or give its address with --bridge"},
		Title: "No bridge answers", Why: "Rows wait until one runs", Command: "tidegate run", subject: "bridge",
		Hint:     "start the bridge with tidegate run; if it runs on another machine, give its address with --bridge",
		chatStep: "read the last line of the bridge's log, and start it again with tidegate run",
	}
	if f.Slot == nil { // only a slot shows whether a bridge runs elsewhere
		return found
	}

	if f.Slot.Active {
		found.Kind = BridgeUnreachable
		found.Title = "A bridge is running, but its status cannot be read"
		found.Why = f.BridgeUnknown
		found.Hint = "give the address of its HTTP server (http.listen there) with --bridge HOST:9464"
		found.chatStep = "check that the bridge at the monitor's http.listen runs"
		found.Command = ""
		return found
	}

	found.Title = "No bridge is running"
	found.Why = ""
	found.Hint = "start the bridge with tidegate run; if it has ended with exit code 4, 6 or 7, " + incident.Command + " shows why"
	return found
}

// readiness judges a bridge that reports no problem.
func (f *Facts) readiness() []Finding {
	b := f.Bridge
	switch {
	case !b.Ready:
		return []Finding{finding(Starting, slotmonitor.Warn, "the bridge is starting", b.NATSDown, "")}
	case b.NATSDown != "":
		down := finding(BridgeWithoutNATS, slotmonitor.Critical, "the bridge is not connected to NATS", b.NATSDown, "")
		down.Hint = restartNATS
		return []Finding{f.withNATSFault(down)}
	case f.ParkedUnknown != "":
		unknown := finding(Restriction, slotmonitor.Warn, "it is not known whether rows are parked or missing", f.ParkedUnknown, "")
		unknown.Hint = askActive
		if fault := natsfault.Of(f.StoredErr); fault.IsNamed() {
			unknown.Title += ", because " + fault.Title()
			unknown.Hint = cmp.Or(publish.Explain(f.StoredErr), askActive)
		}
		return []Finding{unknown}
	}
	return nil
}

// hasOwnFinding reports whether a restriction of the bridge is judged from more exact facts.
func hasOwnFinding(b *slotmonitor.Bridge, p health.Problem) bool {
	switch p.What {
	case health.ProblemTables, health.ProblemUnsent:
		return true
	case health.ProblemParked:
		return b.Parked > 0
	}
	return false
}

// explained returns the finding for a problem of the bridge. It names the server that is the cause, if that is known.
func (f *Facts) explained(p health.Problem) Finding {
	found := problem(p)
	switch {
	case p.What == health.ProblemSession && f.Bridge.PostgresFault != "":
		return withPostgresFault(found, f.Bridge.PostgresFault)
	case f.hasNATSFault(p):
		return f.withNATSFault(found)
	case f.Bridge.NATSDown != "" && isFailedWrite(p): // a server with a full disk stays connected
		found.Kind, found.Hint = NotStored, restartNATS
	}
	return found
}

// justStarted finds a bridge that may be in a restart loop.
func (f *Facts) justStarted() []Finding {
	const steadyAfter = 90 * time.Second // as in TidegateBridgeDown
	if f.Uptime == 0 || f.Uptime >= steadyAfter {
		return nil
	}
	return []Finding{{
		Level: slotmonitor.Warn, Title: "No bridge stays up",
		Hint: "read the last line that the bridge has logged before a restart, and check whether it runs out of memory",
	}}
}

// lateHeartbeat finds heartbeats that do not come back. While events are stored, a heartbeat only waits behind an import or an initial copy.
func (f *Facts) lateHeartbeat() []Finding {
	const lateAfter = time.Minute // as in TidegateHeartbeatLate
	b := f.Bridge
	if b == nil || f.stores() {
		return nil
	}
	if explained := len(b.Problems) > 0 || b.NATSDown != ""; explained {
		return nil
	}
	if !b.Heartbeat.Known() || b.Heartbeat.Duration() <= lateAfter {
		return nil
	}

	found := warning("slot", "no heartbeat has come back through the slot for "+b.Heartbeat.Span("")+", so rows are delayed too", "")
	found.symptom = true
	return []Finding{found}
}
