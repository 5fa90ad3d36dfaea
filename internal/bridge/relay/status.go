package relay

import (
	"context"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/standstill"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// Status returns the part of /status that the sessions report: their progress, role and problems. It is safe for concurrent use.
func (r *Relay) Status() slotmonitor.Bridge {
	b, readiness := r.Resources.Stats.Bridge(), r.Resources.Health.Readiness()
	b.Role, b.Holder, b.Ready = string(readiness.Role), readiness.Holder, readiness.Ready
	b.Problems, b.Degraded = readiness.Problems, readiness.Degraded
	if r.Resources.Health.Reported(health.ProblemSession) {
		b.PostgresFault, b.NATSFault = r.PostgresFault(), r.NATSFault()
	}
	return b
}

// runUnlessStopped is RunSessions for a command that waits for its end. It returns an error if the sessions cannot go on without an operator.
// It adds a wait for the duplicate window to the progress of o.
func (r *Relay) runUnlessStopped(ctx context.Context, o *oldrows.ReplayOptions) error {
	var showing sync.Mutex
	show := o.Progress
	if show != nil {
		o.Progress = func(p missing.Progress) {
			showing.Lock()
			defer showing.Unlock()
			show(p)
		}
	}
	watch := standstill.Watch{
		Log: r.Resources.Log, Grace: r.Resources.Config.HTTP.ReadyGrace,
		Bridges: func(context.Context) []slotmonitor.Bridge { return []slotmonitor.Bridge{r.Status()} },
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var stopped error
	endWatch := retry.InBackground(ctx, func(ctx context.Context) {
		defer cancel()
		for stopped == nil && retry.Sleep(ctx, standstill.AskEvery) == nil {
			wait := r.Resources.DuplicateWait.Load().Describe()
			if wait != "" && show != nil {
				o.Progress(missing.Progress{Doing: wait})
			}
			stopped = watch.Check(ctx, standstill.Look{At: time.Now(), Explained: wait != ""})
		}
	})
	err := r.RunSessions(ctx)
	if endWatch(); err != nil {
		return err
	}
	return stopped
}
