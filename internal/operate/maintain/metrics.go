package maintain

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics exports what Maintainer.Run has done and found.
type Metrics struct {
	deleted                        *prometheus.CounterVec
	bytes, indexBytes, dead, ahead *prometheus.GaugeVec
	success                        prometheus.Gauge
	// tables holds the outboxes that the last run has measured.
	tables []string
}

// NewMetrics creates and registers the metrics.
func NewMetrics(registry *prometheus.Registry) *Metrics {
	gauge := func(name, help string) *prometheus.GaugeVec {
		return prometheus.NewGaugeVec(prometheus.GaugeOpts{Name: "tidegate_maintain_" + name, Help: help}, []string{"table"})
	}
	m := &Metrics{
		deleted: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "tidegate_maintain_deleted_rows_total", Help: "Published rows deleted from the outbox; rows of dropped partitions are not counted.",
		}, []string{"table"}),
		bytes:      gauge("table_bytes", "Size of the outbox without its indexes, all partitions together."),
		indexBytes: gauge("index_bytes", "Size of the outbox's indexes, all partitions together."),
		dead:       gauge("dead_rows", "Dead rows of the outbox that wait for VACUUM, as PostgreSQL estimates."),
		ahead:      gauge("partitions_ahead", "Partitions that begin in the future, of an outbox that is partitioned by time."),
		success: prometheus.NewGauge(prometheus.GaugeOpts{
			Name: "tidegate_maintain_last_success_timestamp_seconds", Help: "When tidegate maintain last finished without an error; 0 before the first time.",
		}),
	}
	registry.MustRegister(m.deleted, m.bytes, m.indexBytes, m.dead, m.ahead, m.success)
	return m
}

// Show adds the outcome of a run. An outbox that the run could not measure has no gauges. Only one goroutine may call Show.
func (m *Metrics) Show(results []*Result, err error) {
	var measured []string
	for _, r := range results {
		m.deleted.WithLabelValues(r.Table).Add(float64(r.Deleted))
		if r.SizeUnknown {
			continue
		}
		measured = append(measured, r.Table)
		m.bytes.WithLabelValues(r.Table).Set(float64(r.Bytes))
		m.indexBytes.WithLabelValues(r.Table).Set(float64(r.IndexBytes))
		m.dead.WithLabelValues(r.Table).Set(float64(r.DeadRows))
		if r.Ahead != nil {
			m.ahead.WithLabelValues(r.Table).Set(float64(*r.Ahead))
		} else {
			m.ahead.DeleteLabelValues(r.Table)
		}
	}
	for _, table := range m.tables {
		if slices.Contains(measured, table) {
			continue
		}
		for _, gauge := range []*prometheus.GaugeVec{m.bytes, m.indexBytes, m.dead, m.ahead} {
			gauge.DeleteLabelValues(table)
		}
	}
	m.tables = measured
	if err == nil {
		m.success.SetToCurrentTime()
	}
}
