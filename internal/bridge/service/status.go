package service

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
	at     time.Time // by this machine's clock, unlike the time in report
}

func (s *slotReport) set(reports []slotmonitor.Report, err error) {
	r := &reported{err: err, at: time.Now()}
	if len(reports) > 0 {
		r.report = &reports[0]
	}
	s.last.Store(r)
	s.finish()
}

// Status returns the status of the bridge. It is safe for concurrent use.
func (s *Service) Status() bridgestatus.Status {
	status := bridgestatus.Status{Bridge: s.bridgeStatus(), Backlog: s.metrics.Slot.Polled(), Tables: s.metrics.Tables.Get(), Unsent: s.metrics.Unsent.Get()}
	status.Uptime = slotmonitor.Number(time.Since(processStarted).Seconds())
	status.Now = time.Now()
	status.Verified = s.metrics.Verified.Get()
	if report := s.metrics.Consumers.Get(); report != nil {
		status.Consumers = report.Digest()
	}
	uncounted := s.unsent.uncounted.Load()
	if uncounted != nil {
		status.Uncounted = *uncounted
	}
	if skipped := s.unsent.skipped.Load(); skipped != nil {
		status.Skipped = *skipped
	}
	if last := s.lastReport.last.Load(); last != nil {
		status.Slot, status.Server = last.report, s.metrics.Slot.Server()
		status.SlotAge = wholeSecondsSince(last.at)
		if last.err != nil {
			status.SlotUnknown = last.err.Error()
		}
	}
	if s.Resources.Copying.Load() {
		status.Slot = status.Slot.WhileCopying()
	}
	return status
}

// bridgeStatus returns the bridge's part of the status.
func (s *Service) bridgeStatus() slotmonitor.Bridge {
	g := s.Relay.Status()
	g.Source = s.config.Source.Name
	g.Slot = s.source.Slot.Slot
	if !g.At.IsZero() {
		g.Silent = wholeSecondsSince(g.At)
	}
	if s.source.Polls() {
		g.Slot = ""
	}

	g.NATSFault = s.natsFault(g.Problems)
	g.Problems = s.withLostNATS(g.Problems)
	g.Budget = s.config.Publish.MaxInFlightBytes
	if l := s.link.State(); l.IsOutage() {
		g.NATSDown = l.Why
	}

	parked := s.Resources.Parked.Load()
	g.Parked = parked.Rows
	g.Waiting = parked.Rows - parked.Parked
	g.ParkedAge = slotmonitor.Number(s.metrics.ParkedAge())
	g.ParkedUnknown = !g.ParkedAge.Known()
	if parked.Rows > 0 {
		g.OnlyParking = slotmonitor.Number(s.metrics.ParkingRun.Length().Seconds())
		g.NoneStored = s.metrics.ParkingRun.NoneStored()
	}
	g.CheckpointAge = slotmonitor.Number(s.metrics.CheckpointAge())
	g.Heartbeat = s.metrics.Heartbeat.Seconds(time.Now())
	return g
}

func wholeSecondsSince(t time.Time) slotmonitor.Number {
	return slotmonitor.Number(time.Since(t).Truncate(time.Second).Seconds())
}

// withLostNATS puts an outage of NATS in front of the problems that follow from it. Only the pipeline of a slot reports it by itself.
func (s *Service) withLostNATS(problems []health.Problem) []health.Problem {
	_, fault := s.Resources.ConnectionFaults()
	named := slices.ContainsFunc(problems, func(p health.Problem) bool { return p.What == health.ProblemNATS })
	if fault != login.Unavailable || named || len(problems) == 0 {
		return problems
	}
	lost := health.Problem{What: health.ProblemNATS, Why: "NATS is not connected: " + s.link.State().Why, Since: problems[0].Since}
	return slices.Insert(problems, 0, lost)
}

// watchSlot runs the slot monitor until ctx ends, whether or not a session is running.
func (s *Service) watchSlot(ctx context.Context) {
	o := bridgestatus.MonitorOptions(s.config, s.log)
	o.Bridge = func(context.Context) *slotmonitor.Bridge {
		own := s.bridgeStatus()
		return &own
	}
	o.Stored = s.Resources.Stats.Finished
	o.Shared = s.source.Shared
	o.Again = s.lastReport.again
	o.Heartbeat = s.metrics.Heartbeat
	o.HeartbeatInterval = s.config.Slot.HeartbeatInterval
	o.Beats = func() bool { return s.health.Readiness().Role == health.RoleActive }
	o.HeartbeatFailed = func(error) { s.metrics.HeartbeatFailures.Inc() }
	o.SeenServer = s.metrics.Slot.ShowServer
	o.Seen = func(reports []slotmonitor.Report, err error) {
		s.metrics.Slot.Show(reports, err)
		s.lastReport.set(reports, err)
	}
	slotmonitor.Watch(ctx, o)
}
