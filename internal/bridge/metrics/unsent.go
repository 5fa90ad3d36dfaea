package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// Unsent holds the last count of rows that nothing will publish, and exports it. It is safe for concurrent use.
type Unsent struct {
	found atomic.Pointer[[]slotmonitor.Unsent]
}

var unsentRows = prometheus.NewDesc("tidegate_unsent_rows",
	"Outbox rows that the bridge will not publish by itself, by table and reason; `tidegate status` says what to do. A series exists only while there are such rows, and they can be counted.",
	[]string{"table", "reason"}, nil)

// Set replaces the count.
func (u *Unsent) Set(found []slotmonitor.Unsent) { u.found.Store(&found) }

// Get returns the count.
func (u *Unsent) Get() []slotmonitor.Unsent {
	if found := u.found.Load(); found != nil {
		return *found
	}
	return nil
}

// Describe sends the description of the metric.
func (u *Unsent) Describe(out chan<- *prometheus.Desc) { out <- unsentRows }

// Collect sends one series for each table and reason.
func (u *Unsent) Collect(out chan<- prometheus.Metric) {
	for _, one := range u.Get() {
		if !one.Outdated {
			out <- prometheus.MustNewConstMetric(unsentRows, prometheus.GaugeValue, float64(one.Rows), one.Table, one.Reason)
		}
	}
}
