package relay

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/slot"
)

// Status is the response of /status: the state of the bridge, and the last report of the slot monitor.
type Status struct {
	Bridge      slotmonitor.Bridge  `json:"bridge"`
	Slot        *slotmonitor.Report `json:"slot"` // nil before the first report, and after a failed one
	SlotUnknown string              `json:"slot_unknown,omitempty"`
	// Backlog is set by a polling source, which has no slot.
	Backlog *slotmonitor.Backlog `json:"backlog,omitempty"`
	Tables  []changes.Status     `json:"tables,omitempty"`  // only while the bridge is active
	Unsent  []slotmonitor.Unsent `json:"unsent,omitempty"`  // likewise
	Skipped []slotmonitor.Unsent `json:"skipped,omitempty"` // see unsent.Counter
	// Verified is set while the bridge is active with a slot.
	Verified []slotmonitor.Verification `json:"verified,omitempty"`
}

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
	s := Status{Bridge: b.own(), Backlog: b.Resources.Metrics.Slot.Polled(), Tables: b.Resources.Metrics.Tables.Get(), Unsent: b.Resources.Metrics.Unsent.Get()}
	s.Verified = b.Resources.Metrics.Verified.Get()
	if skipped := b.unsent.skipped.Load(); skipped != nil {
		s.Skipped = *skipped
	}
	if last := b.lastReport.last.Load(); last != nil {
		if s.Slot = last.report; last.err != nil {
			s.SlotUnknown = last.err.Error()
		}
	}
	if b.Resources.Copying.Load() {
		s.Slot = s.Slot.WhileCopying()
	}
	return s
}

// own returns the bridge's part of the status.
func (b *Relay) own() slotmonitor.Bridge {
	g := b.Resources.Stats.Bridge()
	r := b.Resources.Health.Readiness()
	g.Source, g.Slot, g.Role, g.Holder = b.Resources.Config.Source.Name, b.Resources.Source.Slot.Slot, string(r.Role), r.Holder
	g.Ready = r.Ready
	if b.Resources.Source.Polls() {
		g.Slot = ""
	}
	g.Problems, g.Degraded, g.Budget = r.Problems, r.Degraded, b.Resources.Config.Publish.MaxInFlightBytes
	if l := b.Resources.Link.State(); !l.Up {
		g.NATSDown = l.Why
	}
	parked := b.Resources.Parked.Load()
	g.Parked, g.Waiting, g.ParkedAge = parked.Rows, parked.Rows-parked.Parked, slotmonitor.Number(0)
	if !parked.Oldest.IsZero() {
		g.ParkedAge = slotmonitor.Number(time.Since(parked.Oldest).Seconds())
	}
	g.CheckpointAge = slotmonitor.Unknown()
	if b.Resources.Metrics.Checkpoint.Load() != 0 {
		g.CheckpointAge = slotmonitor.Number(b.Resources.Metrics.CheckpointAge())
	}
	g.Heartbeat = b.Resources.Metrics.Heartbeat.Seconds(time.Now())
	return g
}

// watchSlot runs the slot monitor until ctx ends, whether or not a session is running.
func (b *Relay) watchSlot(ctx context.Context) {
	o := MonitorOptions(b.Resources.Config, b.Resources.Log)
	o.Bridge = func(context.Context) *slotmonitor.Bridge {
		own := b.own()
		return &own
	}
	o.Connect = func(ctx context.Context) (*pgx.Conn, error) {
		return slot.ConnectSQL(ctx, source.SlotConfig(b.Resources.Config, b.Resources.Log), b.Resources.Source.GuardPurpose())
	}
	o.Again = b.lastReport.again
	o.Heartbeat, o.HeartbeatInterval = b.Resources.Metrics.Heartbeat, b.Resources.Config.Slot.HeartbeatInterval
	o.Beats = func() bool { return b.Resources.Health.Readiness().Role == health.RoleActive }
	o.HeartbeatFailed = func(error) { b.Resources.Metrics.HeartbeatFailures.Inc() }
	o.Seen = func(reports []slotmonitor.Report, err error) {
		b.Resources.Metrics.Slot.Show(reports, err)
		b.lastReport.set(reports, err)
	}
	slotmonitor.Watch(ctx, o)
}

// MonitorOptions returns the options for monitoring the configured slot. The bridge uses them, and so do commands that run
// without one.
func MonitorOptions(cfg *config.Config, log *slog.Logger) slotmonitor.Options {
	m, at := cfg.Monitor, source.SlotConfig(cfg, log)
	o := slotmonitor.Options{
		Log:     log,
		Connect: func(ctx context.Context) (*pgx.Conn, error) { return slot.ConnectSQL(ctx, at, "guard") },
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
