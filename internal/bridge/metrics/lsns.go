package metrics

import (
	"sync"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/decoder"
)

// LSNs exports how far this instance has read the slot. Without a session it exports nothing, because the step from 0 or from an old
// LSN to the present one would look like traffic. It is safe for concurrent use.
type LSNs struct {
	receivedDesc, confirmedDesc *prometheus.Desc

	mu                  sync.Mutex
	received, confirmed decoder.LSN
}

func newLSNs(slot prometheus.Labels) *LSNs {
	const absent = " Absent unless this instance reads the slot."
	return &LSNs{
		receivedDesc:  prometheus.NewDesc("tidegate_received_lsn", "LSN received from PostgreSQL, in bytes of WAL. It can fall when a session begins."+absent, nil, slot),
		confirmedDesc: prometheus.NewDesc("tidegate_confirmed_lsn", "LSN confirmed to PostgreSQL, in bytes of WAL."+absent, nil, slot),
	}
}

// Set replaces both LSNs. An LSN of 0 is not exported.
func (l *LSNs) Set(received, confirmed decoder.LSN) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.received, l.confirmed = received, confirmed
}

// Describe sends the descriptions of both metrics.
func (l *LSNs) Describe(out chan<- *prometheus.Desc) {
	out <- l.receivedDesc
	out <- l.confirmedDesc
}

// Collect sends the LSNs that are known.
func (l *LSNs) Collect(out chan<- prometheus.Metric) {
	l.mu.Lock()
	received, confirmed := l.received, l.confirmed
	l.mu.Unlock()
	if received != 0 {
		out <- prometheus.MustNewConstMetric(l.receivedDesc, prometheus.GaugeValue, float64(received))
	}
	if confirmed != 0 {
		out <- prometheus.MustNewConstMetric(l.confirmedDesc, prometheus.GaugeValue, float64(confirmed))
	}
}
