// Package monitor is the server of tidegate monitor. It watches the slots, and serves their state over HTTP.
package monitor

import (
	"context"
	"sync"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// Serve watches the slots and serves the results until ctx ends.
func Serve(ctx context.Context, cfg *config.Config, o slotmonitor.Options, listen string) error {
	registry := health.NewRegistry()
	registry.MustRegister(health.ConnectionFaults(cfg.ConnectionFaults))
	last := &lastSeen{metrics: slotmonitor.NewMetrics(registry, len(o.Outboxes) > 0), health: health.NewHealth(3 * o.Interval)}
	o.Seen = last.set

	server, err := health.Listen(listen, health.Routes(registry, last.health, last.status))
	if err != nil {
		return &exitcode.Error{Code: exitcode.Usage, Err: err, Hint: "choose another address with --monitor-listen"}
	}
	o.Log.Info("monitoring replication slots", "address", server.Addr(), "interval", o.Interval.String())

	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	watching.Go(func() { slotmonitor.Watch(ctx, o) })
	err = server.Serve(ctx)
	cancel()
	watching.Wait()
	return err
}

// lastSeen shows the latest reports in /metrics, /readyz and /status.
type lastSeen struct {
	metrics *slotmonitor.Metrics
	health  *health.Health

	mu      sync.Mutex
	reports []slotmonitor.Report
	err     error
}

func (l *lastSeen) set(reports []slotmonitor.Report, err error) {
	l.metrics.Show(reports, err)

	l.mu.Lock()
	l.reports, l.err = reports, err
	l.mu.Unlock()

	if err != nil {
		l.health.Report("postgres", err.Error())
		return
	}
	l.health.SetRole(health.RoleActive, "")
	l.health.Prove()
	l.health.Clear("postgres")
}

func (l *lastSeen) status() any {
	l.mu.Lock()
	defer l.mu.Unlock()

	answer := map[string]any{"slots": l.reports}
	if l.err != nil {
		answer["slots_unknown"] = l.err.Error()
	}
	return answer
}
