package bridge

import "github.com/prometheus/client_golang/prometheus"

// Collector returns the bridge's metrics, without those of the process, for the application's own registry:
//
//	prometheus.MustRegister(b.Collector())
//
// Register it once, at any time. It has no metrics while Run is not running, so the alerts then see a bridge that is down. For several
// bridges in one registry, give each a label with prometheus.WrapRegistererWith.
func (b *Bridge) Collector() prometheus.Collector { return collector{b} }

type collector struct{ bridge *Bridge }

// Describe sends nothing, because the metrics depend on the state of the bridge.
func (collector) Describe(chan<- *prometheus.Desc) {}

// Collect sends the metrics of the running bridge.
func (c collector) Collect(metrics chan<- prometheus.Metric) {
	if registry := c.bridge.metrics.Load(); registry != nil {
		registry.Collect(metrics)
	}
}
