package relay

import (
	"context"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/login"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

// Status is the response of /status: the state of the bridge, and the last report of the slot monitor.
type Status struct {
	Bridge slotmonitor.Bridge `json:"bridge"`
	// Uptime is the age of the process in seconds, which shows a restart loop. It is 0 if an earlier release answers.
	Uptime slotmonitor.Number `json:"uptime_seconds"`
	// Slot is nil before the first report, and after a failed one.
	Slot        *slotmonitor.Report `json:"slot"`
	SlotUnknown string              `json:"slot_unknown,omitempty"`
	// Server is set together with Slot.
	Server *slotmonitor.Server `json:"server,omitempty"`
	// Backlog is set by a polling source, which has no slot.
	Backlog *slotmonitor.Backlog `json:"backlog,omitempty"`
	// Tables is set only while the bridge is active.
	Tables []changes.Status `json:"tables,omitempty"`
	// Unsent counts the rows that nothing will publish. It is set only while the bridge is active.
	Unsent []slotmonitor.Unsent `json:"unsent,omitempty"`
	// Skipped is the last value of unsent.Counter.Skipped.
	Skipped []slotmonitor.Unsent `json:"skipped,omitempty"`
	// Uncounted has a sentence for each outbox whose part of Unsent is unknown or out of date.
	Uncounted []string `json:"uncounted,omitempty"`
	// Verified is set while the bridge is active with a slot.
	Verified []records.Verification `json:"verified,omitempty"`
	// Consumers is set while the bridge is active, once it has read them.
	Consumers *consumers.Digest `json:"consumers,omitempty"`
}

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
func (b *Relay) Status() Status {
	s := Status{Bridge: b.bridgeStatus(), Backlog: b.metrics.Slot.Polled(), Tables: b.metrics.Tables.Get(), Unsent: b.metrics.Unsent.Get()}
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
	o := MonitorOptions(b.config, b.log)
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

// MonitorOptions returns the options for monitoring the configured slot. The bridge uses them, and so do commands that run
// without one.
func MonitorOptions(cfg *config.Config, log *slog.Logger) slotmonitor.Options {
	m := cfg.Monitor
	at := source.SlotConfig(cfg, log)
	o := slotmonitor.Options{
		Log:     log,
		Connect: func(ctx context.Context) (*pgx.Conn, error) { return source.ConnectPrimary(ctx, at, "guard") },
		Slot:    cfg.Slot.Name, Publication: cfg.Slot.Publication, Interval: m.Interval,
		Limits: slotmonitor.Limits{
			Warn:     slotmonitor.Bound{Used: m.Warn.Used, ETA: m.Warn.ETA, Age: m.Warn.Age},
			Critical: slotmonitor.Bound{Used: m.Critical.Used, ETA: m.Critical.ETA, Age: m.Critical.Age, Inactive: m.Critical.Inactive},
			WALLimit: m.WALLimit,
		},
	}
	for i := range cfg.Outboxes {
		o.Outboxes = append(o.Outboxes, source.SpecOf(cfg, &cfg.Outboxes[i]))
	}
	return o
}
