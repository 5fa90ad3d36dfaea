package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

var (
	tableState = prometheus.NewDesc("tidegate_table_state",
		"1 for the state of each published table: streaming, copying (a snapshot is due or under way), postponed, incomplete, adding or suspended.", []string{"table", "state"}, nil)
	tableCopied   = prometheus.NewDesc("tidegate_table_copy_rows", "Rows that the running snapshot of a table has read.", []string{"table"}, nil)
	tableEstimate = prometheus.NewDesc("tidegate_table_copy_estimated_rows", "Rows of a table whose snapshot is under way, by PostgreSQL's statistics. Absent if unknown.", []string{"table"}, nil)
)

// Tables holds the reports on published tables, and exports them. It is safe for concurrent use.
type Tables struct{ all atomic.Value }

// Set replaces the reports.
func (t *Tables) Set(all []changes.Status) { t.all.Store(all) }

// Get returns the reports, which must not be changed. There are none between sessions.
func (t *Tables) Get() []changes.Status {
	all, _ := t.all.Load().([]changes.Status)
	return all
}

// Describe implements prometheus.Collector.
func (t *Tables) Describe(to chan<- *prometheus.Desc) {
	to <- tableState
	to <- tableCopied
	to <- tableEstimate
}

// Collect implements prometheus.Collector.
func (t *Tables) Collect(to chan<- prometheus.Metric) {
	for _, s := range t.Get() {
		to <- prometheus.MustNewConstMetric(tableState, prometheus.GaugeValue, 1, s.Table, s.State)
		if s.Copy == nil {
			continue
		}
		to <- prometheus.MustNewConstMetric(tableCopied, prometheus.GaugeValue, float64(s.Copy.Rows), s.Table)
		if s.Copy.Estimate != 0 {
			to <- prometheus.MustNewConstMetric(tableEstimate, prometheus.GaugeValue, float64(s.Copy.Estimate), s.Table)
		}
	}
}
