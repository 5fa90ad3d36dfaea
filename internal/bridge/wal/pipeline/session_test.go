package pipeline

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

func newRow() *inflight.Row { return new(inflight.Pool).Get() }

// Nothing clears what a session has reported after it has ended, and an instance that is now a standby must be ready.
func TestEndedSessionClearsItsProblems(t *testing.T) {
	b := &instance.Resources{Metrics: metrics.New("s"), Health: health.NewHealth(0), Stats: metrics.NewStats()}
	for _, what := range []string{health.ProblemNATS, health.ProblemPublish, health.ProblemLookup, health.ProblemCheckpoint} {
		b.Health.Report(what, "why")
	}
	(&Session{Resources: b}).clearStatus()
	b.Health.SetRole(health.RoleStandby, "pid 7")
	b.Health.Prove()
	if r := b.Health.Readiness(); !r.Ready {
		t.Fatalf("%+v", r)
	}
}
