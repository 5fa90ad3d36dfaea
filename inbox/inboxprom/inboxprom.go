// Package inboxprom exports the numbers of an inbox.Consumer to Prometheus, under the names that tidegate's alert rules use:
//
//	prometheus.MustRegister(inboxprom.NewCollector(billing))
package inboxprom

import (
	"math"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/inbox"
)

// NewCollector returns the metrics of a consumer, with the labels consumer and stream. A scrape asks no server.
func NewCollector(c *inbox.Consumer) prometheus.Collector { return collector{c} }

type collector struct{ consumer *inbox.Consumer }

// Describe sends the descriptions of all metrics.
func (c collector) Describe(out chan<- *prometheus.Desc) {
	c.each(func(d *prometheus.Desc, _ prometheus.ValueType, _ float64) { out <- d })
}

// Collect sends the values that are known. A NaN would make the sum over all instances NaN too.
func (c collector) Collect(out chan<- prometheus.Metric) {
	c.each(func(d *prometheus.Desc, kind prometheus.ValueType, value float64) {
		if !math.IsNaN(value) {
			out <- prometheus.MustNewConstMetric(d, kind, value)
		}
	})
}

func (c collector) each(send func(*prometheus.Desc, prometheus.ValueType, float64)) {
	s, p := c.consumer.Stats(), c.consumer.Progress()
	// Prometheus refuses a label that is not UTF-8.
	labels := prometheus.Labels{"consumer": strings.ToValidUTF8(p.Name, "\uFFFD"), "stream": strings.ToValidUTF8(p.Stream, "\uFFFD")}
	add := func(name string, value float64, help string) {
		kind := prometheus.GaugeValue
		if strings.HasSuffix(name, "_total") {
			kind = prometheus.CounterValue
		}
		send(prometheus.NewDesc("tidegate_inbox_"+name, help, nil, labels), kind, value)
	}
	one := map[bool]float64{true: 1}
	add("active", one[s.Active], "1 unless this instance stands by.")
	add("problem", one[s.Problem != ""], "1 while it can neither apply events nor take over.")
	add("handled_total", float64(s.Handled), "Events that were applied.")
	add("skipped_total", float64(s.Duplicates+s.Stale), "Duplicates and stale events.")
	add("failures_total", float64(s.Failures), "Failed attempts.")
	add("missed_total", float64(s.Missed), "Messages that the stream dropped before they were read; with subjects an upper bound.")
	add("contested_total", float64(s.Contested), "Refused instances that read another stream.")
	add("parked_events", unless(s.ParkedUnknown, float64(s.Parked)), "Events that have failed. Absent if unknown.")
	add("waiting_events", unless(s.ParkedUnknown, float64(s.Waiting)), "Events that wait in the table, and have not failed. Absent if unknown.")
	add("behind_events", unless(s.LagUnknown || s.ParkedUnknown, float64(s.Lag)+float64(s.Waiting)),
		"Events that are not applied and have not failed, including the waiting ones; with partitions an estimate. Absent if unknown.")
	add("oldest_waiting_timestamp_seconds", unless(p.OldestWaiting.IsZero(), float64(p.OldestWaiting.UnixMilli())/1000),
		"When the oldest waiting event moved to the table. Absent if there is none.")
	add("stalled_handlers", float64(s.Stalled), "Handlers that run beyond their timeout.")
	add("delay_seconds", unless(s.Delay == 0, s.Delay.Seconds()), "From the producer's commit of the last event to the consumer's. Absent before the first.")
	add("read_until_timestamp_seconds", float64(max(p.ReadUntil.UnixMilli(), 0))/1000, "Every event stored before this time is finished; 0 unless the instance is active.")
	add("max_age_seconds", unless(p.ReadUntil.IsZero() && p.MaxAge == 0, p.MaxAge.Seconds()), "`max_age` of the stream; 0 without a limit. Absent if unknown.")
}

// unless returns NaN in place of an unknown value.
func unless(unknown bool, value float64) float64 {
	if unknown {
		return math.NaN()
	}
	return value
}
