package monitor

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// lastSeen shows the latest reports in /metrics, /readyz and /status.
type lastSeen struct {
	metrics *slotmonitor.Metrics
	health  *health.Health
	hasSlot bool

	mu      sync.Mutex
	reports []slotmonitor.Report
	err     error
	// These are set only with polling.
	backlog    *slotmonitor.Backlog
	backlogErr error
}

func newLastSeen(registry *prometheus.Registry, o slotmonitor.Options) *lastSeen {
	return &lastSeen{metrics: slotmonitor.NewMetrics(registry, len(o.Outboxes) > 0), health: health.NewHealth(3 * o.Interval), hasSlot: o.Slot != ""}
}

// set takes the result of a look at PostgreSQL. Readiness depends only on err, and not on the levels of the slots.
func (l *lastSeen) set(reports []slotmonitor.Report, err error) {
	if l.hasSlot {
		l.metrics.Show(reports, err)
	} else { // The rules for Prometheus take any metric of a slot to mean that the source has one.
		l.metrics.Show(nil, err)
	}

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

func (l *lastSeen) setBacklog(backlog *slotmonitor.Backlog, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.backlog, l.backlogErr = backlog, err
}

func (l *lastSeen) status() any {
	l.mu.Lock()
	defer l.mu.Unlock()

	answer := map[string]any{"slots": l.reports}
	if l.err != nil {
		answer["slots_unknown"] = l.err.Error()
	}
	if l.backlog != nil {
		answer["backlog"] = l.backlog
	}
	if l.backlogErr != nil {
		answer["backlog_unknown"] = l.backlogErr.Error()
	}
	return answer
}
