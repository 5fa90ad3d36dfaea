package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/internal/state/records"
)

// Verified holds what continuous verification has shown, and exports it. It is safe for concurrent use.
type Verified struct {
	outboxes atomic.Pointer[[]records.Verification]
}

var (
	verifiedUpTo = prometheus.NewDesc("tidegate_verified_timestamp_seconds",
		"Unix time up to which new rows of the outbox were found in the stream. It does not advance while no row is written.", []string{"table"}, nil)
	unverified = prometheus.NewDesc("tidegate_unverified",
		"1 while new rows of the outbox are not verified; `tidegate status` explains the reason.", []string{"table", "reason"}, nil)
)

// Set replaces the results.
func (v *Verified) Set(outboxes []records.Verification) { v.outboxes.Store(&outboxes) }

// Get returns the results.
func (v *Verified) Get() []records.Verification {
	outboxes := v.outboxes.Load()
	if outboxes == nil {
		return nil
	}
	return *outboxes
}

// Describe sends the descriptions of the metrics.
func (v *Verified) Describe(out chan<- *prometheus.Desc) {
	out <- verifiedUpTo
	out <- unverified
}

// Collect sends the series of each outbox.
func (v *Verified) Collect(out chan<- prometheus.Metric) {
	for _, o := range v.Get() {
		if !o.UpTo.IsZero() {
			out <- prometheus.MustNewConstMetric(verifiedUpTo, prometheus.GaugeValue, float64(o.UpTo.UnixMilli())/1000, o.Table)
		}
		if o.Reason != "" {
			out <- prometheus.MustNewConstMetric(unverified, prometheus.GaugeValue, 1, o.Table, o.Reason)
		}
	}
}
