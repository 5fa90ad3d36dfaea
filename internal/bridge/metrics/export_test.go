package metrics

import "github.com/prometheus/client_golang/prometheus"

// CountersWithOneLabel returns the vectors that have no sample until something is counted.
func (m *Metrics) CountersWithOneLabel() []*prometheus.CounterVec {
	return []*prometheus.CounterVec{m.relayed, m.retries, m.LookupRows, m.DirectChanges}
}
