package condition

import (
	"cmp"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/units"
	"github.com/tidegate-cdc/tidegate/publish"
)

// natsFault returns how NATS keeps the bridge from publishing, or "". The bridge knows best, because it has credentials of its own.
func (f *Facts) natsFault() natsfault.Fault {
	if f.Bridge != nil && f.Bridge.NATSFault.IsNamed() {
		return f.Bridge.NATSFault
	}
	return f.JetStreamFault
}

// hasNATSFault reports whether natsFault explains a problem. A refused subject outlasts other faults, which do not explain it.
func (f *Facts) hasNATSFault(p health.Problem) bool {
	if p.What == health.ProblemPermission {
		return f.natsFault() == natsfault.Subject
	}
	return f.natsFault() != "" && (p.What == health.ProblemNATS || f.Bridge.NeedsJetStream(p))
}

// refusedSubject returns the text of the bridge that names the subject, or "".
func (f *Facts) refusedSubject() string {
	for _, p := range f.Bridge.Problems {
		if p.What == health.ProblemPermission {
			return p.Why
		}
	}
	return ""
}

// withNATSFault returns a finding about the bridge with the title and the step of natsFault. Without one, it returns found.
func (f *Facts) withNATSFault(found Finding) Finding {
	fault := f.natsFault()
	if fault == "" {
		return found
	}

	cannot := "The bridge cannot publish"
	if f.hasRole(health.RoleStandby) {
		cannot = "This instance could not publish"
	}
	found.Title = cannot + ", because " + fault.Title()
	found.Hint, found.Command = fault.Step(), ""
	found.natsFault, found.namesServer = fault, true
	found.subject = "fault of NATS" // an alert must not begin to wait again if the fault changes

	switch {
	case fault == natsfault.NoJetStream, fault == natsfault.NoAccountJetStream:
		found.Kind = NoJetStream
	case fault == natsfault.Subject:
		found.Kind = NotStored
		found.Why = cmp.Or(f.refusedSubject(), found.Why)
	case fault.IsOfJetStream():
		found.Kind = NotStored
	default:
		found.Kind = BridgeWithoutNATS
		found.Why = cmp.Or(f.Bridge.NATSDown, found.Why)
	}
	return found
}

// ownNATSFailure returns the finding for an error that NATS has given to this process. reason is what it says unless the fault has a name.
func ownNATSFailure(kind Kind, level slotmonitor.Level, reason string, err error) Finding {
	found := finding(kind, level, reason, err.Error(), runDoctor)
	found.Hint = publish.Explain(err)
	if fault := natsfault.Of(err); fault.IsNamed() {
		found.Title, found.Reasons = units.Capital(fault.Title()), []string{fault.Title()}
		found.natsFault, found.namesServer = fault, fault.IsOfJetStream()
	}
	return found
}

// withoutBridge returns the findings for a bridge that does not answer. It may have ended for the fault that this process meets in NATS.
func (f *Facts) withoutBridge() []Finding {
	absent := f.noBridge()
	fault := natsfault.Of(f.StoredErr)
	saysNothingNew := f.NATSErr != nil || fault == "" || fault == natsfault.Unanswered
	if saysNothingNew {
		return []Finding{absent}
	}

	own := ownNATSFailure(NATSDown, slotmonitor.Warn, natsfault.NoAnswer.Title(), f.StoredErr)
	own.namesServer = false // the missing bridge comes first
	wouldStopBridge := fault.IsNamed() && fault != natsfault.Subject
	if absent.Kind == NoBridge && wouldStopBridge {
		absent.Hint = own.Hint + ". Then " + absent.Hint
	}
	return []Finding{absent, own}
}
