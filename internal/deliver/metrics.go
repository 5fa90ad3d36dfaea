package deliver

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
)

// WaitCollector returns the metric tidegate_deliver_waiting of a consumer. waiting is Delivery.Waiting.
func WaitCollector(name, stream string, waiting func() receiver.Wait) prometheus.Collector {
	const help = "1 while all events wait for the application, by cause (unreachable, unhealthy, unauthorized, redirected, refusing); otherwise absent."
	labels := prometheus.Labels{"consumer": name, "stream": stream}
	return waitCollector{prometheus.NewDesc("tidegate_deliver_waiting", help, []string{"cause"}, labels), waiting}
}

type waitCollector struct {
	desc    *prometheus.Desc
	waiting func() receiver.Wait
}

// Describe sends the description of the metric.
func (c waitCollector) Describe(out chan<- *prometheus.Desc) { out <- c.desc }

// Collect sends a series if events wait.
func (c waitCollector) Collect(out chan<- prometheus.Metric) {
	if w := c.waiting(); w.Cause != "" {
		out <- prometheus.MustNewConstMetric(c.desc, prometheus.GaugeValue, 1, w.Cause)
	}
}
