package bridgestatus

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

func TestTheAgeOfAProblemDoesNotDependOnTheBridgesClock(t *testing.T) {
	now := time.Now()
	for _, ahead := range []time.Duration{-time.Hour, 0, time.Hour} {
		s := &Status{Now: now.Add(ahead)}
		s.Bridge.Degraded = []health.Problem{{Since: s.Now.Add(-time.Minute)}}
		if s.useClock(now); now.Sub(s.Bridge.Degraded[0].Since) != time.Minute {
			t.Errorf("with a clock %v ahead, the problem began at %v", ahead, s.Bridge.Degraded[0].Since)
		}
	}
}
