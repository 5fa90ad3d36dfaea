package deliver

import (
	"slices"
	"strconv"
	"time"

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

// RequestMetrics counts and times the requests with events. Probes are left out.
type RequestMetrics struct {
	total    *prometheus.CounterVec
	duration prometheus.Histogram
}

// NewRequestMetrics returns metrics in which every class starts at 0.
func NewRequestMetrics() *RequestMetrics {
	m := &RequestMetrics{
		total: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "tidegate_deliver_requests_total",
			Help: "Requests with an event, by class of answer: 2xx, 3xx, 4xx, 5xx, timeout, broken (no valid answer) or unsent (no connection or token).",
		}, []string{"class"}),
		duration: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "tidegate_deliver_request_duration_seconds",
			Help:    "Duration of the requests with an event, except unsent ones.",
			Buckets: slices.Concat(prometheus.DefBuckets, []float64{30, 60, 300}),
		}),
	}
	for _, class := range []string{"2xx", "3xx", "4xx", "5xx", "timeout", "broken", "unsent"} {
		m.total.WithLabelValues(class)
	}
	return m
}

// Register adds the metrics of a consumer to a registry, and a gauge for window, which is Delivery.Window.
func (m *RequestMetrics) Register(registry prometheus.Registerer, name, stream string, window func() int) {
	gauge := prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tidegate_deliver_window",
		Help: "Requests that may be under way at a time. It is at most --workers, and shrinks if the application answers late.",
	}, func() float64 { return float64(window()) })

	labels := prometheus.Labels{"consumer": name, "stream": stream}
	prometheus.WrapRegistererWith(labels, registry).MustRegister(m.total, m.duration, gauge)
}

func (m *RequestMetrics) record(r reply, took time.Duration) {
	m.total.WithLabelValues(answerClass(r)).Inc()
	if r.kind != unsent {
		m.duration.Observe(took.Seconds())
	}
}

func answerClass(r reply) string {
	switch {
	case r.status >= 200 && r.status < 600:
		return strconv.Itoa(r.status/100) + "xx"
	case r.kind == unsent:
		return "unsent"
	case r.late:
		return "timeout"
	}
	return "broken"
}

// RequestMetrics returns the metrics of the delivery's requests.
func (d *Delivery) RequestMetrics() *RequestMetrics { return d.app.metrics }
