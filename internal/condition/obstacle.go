package condition

import (
	"slices"
	"strings"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/natsfault"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/text/screen"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Obstacle is what keeps a bridge from publishing, for a command that waits for it.
type Obstacle struct {
	Finding
	// NeedsOperator means that it is known not to end by itself, unlike an outage, a lock or the duplicate window.
	NeedsOperator bool
}

// ObstacleOf returns what keeps a bridge from publishing, or nil. It prefers one that needs an operator. A stopped outbox counts only if it
// is the given table, which may be empty. The problems of a standby hold up nothing.
func ObstacleOf(b *slotmonitor.Bridge, table string) *Obstacle {
	f := &Facts{Bridge: b}
	if f.hasRole(health.RoleStandby) {
		return nil
	}

	var all []Obstacle
	for _, p := range b.Problems {
		all = append(all, Obstacle{f.explained(p), f.needsOperator(p)})
	}
	for _, p := range b.Degraded {
		name, concerns := nameOf(p) // such as "public.outbox" or "of public.outbox"
		isOfTable := table != "" && strings.HasSuffix(" "+concerns, " "+table)
		if found := restriction(p); found.Kind == RowsWait && isOfTable {
			all = append(all, Obstacle{found, name != health.ProblemLock})
		}
	}
	if len(all) == 0 {
		return nil
	}
	first := all[max(0, slices.IndexFunc(all, func(o Obstacle) bool { return o.NeedsOperator }))]
	first.Why = screen.Cause(first.Why)
	return &first
}

// The names, causes and faults that last until an operator acts. What is not listed, such as a name from a newer bridge, may end by itself.
var (
	lastingProblems = []string{health.ProblemParking, health.ProblemConsumers, health.ProblemPermission, health.ProblemOwner}
	lastingCauses   = []string{
		publish.ReasonStreamFull, publish.ReasonNotCovered, publish.ReasonRefused, publish.ReasonPermission,
		errorpolicy.CauseNATSPermission, errorpolicy.CausePostgresPermission, errorpolicy.CauseDamagedRecord,
	}
	lastingNATSFaults = []natsfault.Fault{
		natsfault.ExpiredCertificate, natsfault.UntrustedCertificate, natsfault.CertificateName, natsfault.ClientExpired, natsfault.ClientRejected,
		natsfault.TLSMismatch, natsfault.TLSFirst, natsfault.Login, natsfault.LongLogin,
		natsfault.Subject, natsfault.NoJetStream, natsfault.NoAccountJetStream, natsfault.OldServer,
	}
)

func (f *Facts) needsOperator(p health.Problem) bool {
	switch name, _ := nameOf(p); {
	case slices.Contains(lastingProblems, name), slices.Contains(lastingCauses, p.Cause):
		return true
	case name == health.ProblemSession && f.Bridge.PostgresFault != "":
		return f.Bridge.PostgresFault == errorpolicy.PostgresLogin
	}
	return f.hasNATSFault(p) && slices.Contains(lastingNATSFaults, f.natsFault())
}
