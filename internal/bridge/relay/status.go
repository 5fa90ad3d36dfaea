package relay

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/login"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

var processStarted = time.Now()

// slotReport is the last report of the slot monitor.
type slotReport struct {
	rounds
	last atomic.Pointer[reported]
}

type reported struct {
	report *slotmonitor.Report
	err    error
}

func (l *slotReport) set(reports []slotmonitor.Report, err error) {
	r := &reported{err: err}
	if len(reports) > 0 {
		r.report = &reports[0]
	}
	l.last.Store(r)
	l.finish()
}

// Status returns the status of the bridge. It is safe for concurrent use.
func (b *Relay) Status() bridgestatus.Status {
	s := bridgestatus.Status{Bridge: b.bridgeStatus(), Backlog: b.metrics.Slot.Polled(), Tables: b.metrics.Tables.Get(), Unsent: b.metrics.Unsent.Get()}
	s.Uptime = slotmonitor.Number(time.Since(processStarted).Seconds())
	s.Verified = b.metrics.Verified.Get()
	if report := b.metrics.Consumers.Get(); report != nil {
		s.Consumers = report.Digest()
	}
	uncounted := b.unsent.uncounted.Load()
	if uncounted != nil {
		s.Uncounted = *uncounted
	}
	if skipped := b.unsent.skipped.Load(); skipped != nil {
		s.Skipped = *skipped
	}
	if last := b.lastReport.last.Load(); last != nil {
		s.Slot, s.Server = last.report, b.metrics.Slot.Server()
		if last.err != nil {
			s.SlotUnknown = last.err.Error()
		}
	}
	if b.Resources.Copying.Load() {
		s.Slot = s.Slot.WhileCopying()
	}
	return s
}

// bridgeStatus returns the bridge's part of the status.
func (b *Relay) bridgeStatus() slotmonitor.Bridge {
	g := b.Resources.Stats.Bridge()
	r := b.health.Readiness()
	g.Source = b.sourceName()
	g.Slot = b.slotName()
	g.Role = string(r.Role)
	g.Holder = r.Holder
	g.Ready = r.Ready
	if b.source.Polls() {
		g.Slot = ""
	}

	g.Problems = b.withLostNATS(r.Problems)
	g.Degraded = r.Degraded
	g.Budget = b.config.Publish.MaxInFlightBytes
	if l := b.link.State(); !l.Up {
		g.NATSDown = l.Why
	}
	if b.health.Reported(health.ProblemSession) {
		g.PostgresFault, _ = b.postgresFault.Load().(string)
	}

	parked := b.Resources.Parked.Load()
	g.Parked = parked.Rows
	g.Waiting = parked.Rows - parked.Parked
	g.ParkedAge = slotmonitor.Number(b.metrics.ParkedAge())
	g.ParkedUnknown = !g.ParkedAge.Known()
	if parked.Rows > 0 {
		g.OnlyParking = slotmonitor.Number(b.metrics.ParkingRun.Length().Seconds())
		g.NoneStored = b.metrics.ParkingRun.NoneStored()
	}
	g.CheckpointAge = slotmonitor.Number(b.metrics.CheckpointAge())
	g.Heartbeat = b.metrics.Heartbeat.Seconds(time.Now())
	return g
}

// withLostNATS puts an outage of NATS in front of the problems that follow from it. Only the pipeline of a slot reports it by itself.
func (b *Relay) withLostNATS(problems []health.Problem) []health.Problem {
	_, fault := b.Resources.ConnectionFaults()
	named := slices.ContainsFunc(problems, func(p health.Problem) bool { return p.What == health.ProblemNATS })
	if fault != login.Unavailable || named || len(problems) == 0 {
		return problems
	}
	lost := health.Problem{What: health.ProblemNATS, Why: "NATS is not connected: " + b.link.State().Why, Since: problems[0].Since}
	return slices.Insert(problems, 0, lost)
}

// watchSlot runs the slot monitor until ctx ends, whether or not a session is running.
func (b *Relay) watchSlot(ctx context.Context) {
	o := bridgestatus.MonitorOptions(b.config, b.log)
	o.Bridge = func(context.Context) *slotmonitor.Bridge {
		own := b.bridgeStatus()
		return &own
	}
	o.Stored = b.Resources.Stats.Finished
	o.Shared = b.source.Shared
	o.Again = b.lastReport.again
	o.Heartbeat = b.metrics.Heartbeat
	o.HeartbeatInterval = b.config.Slot.HeartbeatInterval
	o.Beats = func() bool { return b.health.Readiness().Role == health.RoleActive }
	o.HeartbeatFailed = func(error) { b.metrics.HeartbeatFailures.Inc() }
	o.SeenServer = b.metrics.Slot.ShowServer
	o.Seen = func(reports []slotmonitor.Report, err error) {
		b.metrics.Slot.Show(reports, err)
		b.lastReport.set(reports, err)
	}
	slotmonitor.Watch(ctx, o)
}
