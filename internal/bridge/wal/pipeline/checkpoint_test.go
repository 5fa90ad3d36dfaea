package pipeline

import (
	"context"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/drift"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/streamcheck"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/ordered"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Rows from the slot wait until the checkpoint records the end of the initial copy, so that checkpoint must not wait for
// checkpointEvery.
func TestCheckpointAfterTheInitialCopyIsWrittenAtOnce(t *testing.T) {
	for _, finished := range []bool{false, true} {
		s := unconnectedSession()
		now := time.Now()
		s.Resources.Link, s.o.Postgres.Drift = liveness.NewLink(), drift.New(s.Resources.Source)
		s.saved.Phase, s.savedAt, s.oldUpTo = "copying", now, 7
		s.Resources.Link.Back()
		s.Spawn = func(func(context.Context)) {}
		if finished {
			s.tracker.confirmable = 7
		}
		s.startCheckpoint(now)
		if s.saving != finished {
			t.Errorf("copy finished %v: the checkpoint is being written: %v", finished, s.saving)
		}
	}
}

// unconnectedSession returns a session without connections.
func unconnectedSession() *Session {
	b := &instance.Resources{Source: &source.Source{Config: &config.Config{}, Log: discard}, Config: &config.Config{}, Log: discard, Metrics: metrics.New("s"), Health: health.NewHealth(0)}
	s := &Session{Resources: b, receiver: &receiver{}, Log: discard, streamChecker: streamcheck.New(), parker: noParkedRows{}, budget: inflight.NewBudget(1 << 20)}
	s.Publisher = ordered.New(nil, "inbox", ordered.Options{})
	return s
}

// noParkedRows is the Parker of a session in which no row is parked.
type noParkedRows struct{ Parker }

func (noParkedRows) Checkpoint() publish.Parked { return publish.Parked{} }
