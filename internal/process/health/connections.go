package health

import "github.com/prometheus/client_golang/prometheus"

// ConnectionFaults returns the metric tidegate_connection_fault. faults returns why the process cannot connect to each server, or "" if no
// reason is known. It is called concurrently.
func ConnectionFaults[Reason ~string](faults func() (postgres, nats Reason)) prometheus.Collector {
	return &connections[Reason]{faults: faults, desc: prometheus.NewDesc("tidegate_connection_fault",
		"1 while this process cannot connect to a server, by side (postgres, nats) and reason (unavailable, login); otherwise absent.",
		[]string{"side", "reason"}, nil)}
}

type connections[Reason ~string] struct {
	faults func() (postgres, nats Reason)
	desc   *prometheus.Desc
}

// Describe sends the description of the metric.
func (c *connections[Reason]) Describe(out chan<- *prometheus.Desc) { out <- c.desc }

// Collect sends one series for each server that has a fault.
func (c *connections[Reason]) Collect(out chan<- prometheus.Metric) {
	postgres, nats := c.faults()
	for side, reason := range map[string]Reason{"postgres": postgres, "nats": nats} {
		if reason != "" {
			out <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, 1, side, string(reason))
		}
	}
}
