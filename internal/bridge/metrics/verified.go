package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
)

// Verified holds what continuous verification has shown, and exports it. It is safe for concurrent use.
type Verified struct {
	outboxes atomic.Pointer[[]records.Verification]
}

var (
	verifiedUpTo = prometheus.NewDesc("tidegate_verified_timestamp_seconds",
		"Unix time of the last round that compared new rows of the outbox, and found them all in the stream. It does not advance while no row is compared.", []string{"table"}, nil)
	unverified = prometheus.NewDesc("tidegate_unverified",
		"1 while new rows of the outbox are not verified; `tidegate status` explains the reason.", []string{"table", "reason"}, nil)
	unverifiedRows = prometheus.NewDesc("tidegate_unverified_rows_total",
		"At least this many rows of the outbox were stored, but not compared; `tidegate doctor` checks the table. The sum survives restarts. Absent while it is 0.",
		[]string{"table"}, nil)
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
	out <- unverifiedRows
}

// Collect sends the series of each outbox.
func (v *Verified) Collect(out chan<- prometheus.Metric) {
	for _, o := range v.Get() {
		if !o.UpTo.IsZero() {
			out <- prometheus.MustNewConstMetric(verifiedUpTo, prometheus.GaugeValue, float64(o.UpTo.UnixMilli())/1000, o.Table)
		}
		if o.NotCompared > 0 {
			out <- prometheus.MustNewConstMetric(unverifiedRows, prometheus.CounterValue, float64(o.NotCompared), o.Table)
		}
		if o.Reason != "" {
			out <- prometheus.MustNewConstMetric(unverified, prometheus.GaugeValue, 1, o.Table, o.Reason)
		}
	}
}
