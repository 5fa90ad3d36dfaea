package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/internal/consumers"
)

// Consumers holds the last report on the consumers, and exports it. It is safe for concurrent use.
type Consumers struct {
	report atomic.Pointer[consumers.Report]
}

// maxConsumers is how many consumers have series of their own.
const maxConsumers = 100

func consumerDesc(name, help string, moreLabels ...string) *prometheus.Desc {
	return prometheus.NewDesc("tidegate_consumer_"+name, help, append([]string{"stream", "consumer", "kind"}, moreLabels...), nil)
}

var (
	consumerLevels  = prometheus.NewDesc("tidegate_consumers", "Consumers by level. Only the 100 worst have `tidegate_consumer_…` series.", []string{"level"}, nil)
	consumersUnseen = prometheus.NewDesc("tidegate_consumers_unseen", "Streams and databases whose consumers cannot be listed; `tidegate consumers` says why.", nil, nil)
	consumerBehind  = consumerDesc("behind_events", "Events that a consumer has not finished. For an inbox it is an upper bound, which includes other subjects and waiting events.")
	consumerFailing = consumerDesc("failing_events", "Events that an inbox has parked, or that NATS has delivered again.")
	consumerLost    = consumerDesc("lost_events", "At most this many messages were removed before they were finished. Present for six hours after a certain or probable loss.")
	consumerGivenUp = consumerDesc("given_up_events", "At least this many events have reached `max_deliver`. Absent if none is known.")
	consumerPaused  = consumerDesc("paused_until_timestamp_seconds", "When the consumer's pause ends. Absent without one.")
	consumerNew     = consumerDesc("catching_up", "1 while a new consumer gains on older events; otherwise absent.")
	consumerOldest  = consumerDesc("oldest_unread_timestamp_seconds", "When the oldest unread message was stored. Absent if there is none.")
	consumerInTable = consumerDesc("oldest_waiting_timestamp_seconds", "When the oldest event that has not failed moved to the table of an inbox. Absent if there is none.")
	consumerMaxAge  = consumerDesc("max_age_seconds", "`max_age` of the consumer's stream; 0 without a limit.")
	consumerWaiting = consumerDesc("waiting", "1 while a running inbox waits for its application, by [cause](alerts.md#tidegateconsumerwaiting); otherwise absent.", "cause")
)

// Get returns the last report, or nil.
func (c *Consumers) Get() *consumers.Report { return c.report.Load() }

// Set replaces the report. With nil, nothing is exported.
func (c *Consumers) Set(r *consumers.Report) { c.report.Store(r) }

// Describe sends the descriptions of the metrics.
func (c *Consumers) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{
		consumerLevels, consumersUnseen, consumerBehind, consumerFailing, consumerLost,
		consumerGivenUp, consumerPaused, consumerNew, consumerOldest, consumerInTable, consumerMaxAge, consumerWaiting,
	} {
		out <- d
	}
}

// Collect sends the totals, and the series of the worst consumers.
func (c *Consumers) Collect(out chan<- prometheus.Metric) {
	r := c.report.Load()
	if r == nil {
		return
	}
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}

	levels := map[consumers.Level]float64{}
	for i, one := range r.Consumers {
		levels[one.Level]++
		if i >= maxConsumers {
			continue
		}

		labels := []string{nameLabel(one.Stream), nameLabel(one.Name), one.Kind}
		gauge(consumerFailing, float64(one.Failing), labels...)
		gauge(consumerMaxAge, one.MaxAge.Seconds(), labels...)
		if one.Lost {
			gauge(consumerLost, float64(one.Dropped), labels...)
		}
		if one.GivenUp > 0 {
			gauge(consumerGivenUp, float64(one.GivenUp), labels...)
		}
		if !one.PausedUntil.IsZero() {
			gauge(consumerPaused, float64(one.PausedUntil.Unix()), labels...)
		}
		if one.CatchingUp {
			gauge(consumerNew, 1, labels...)
		}
		if one.Wait != nil {
			gauge(consumerWaiting, 1, append(labels, one.Wait.Cause)...)
		}
		if one.Behind != nil {
			gauge(consumerBehind, float64(*one.Behind), labels...)
		}
		if !one.OldestWaiting.IsZero() {
			gauge(consumerInTable, float64(one.OldestWaiting.UnixMilli())/1000, labels...)
		}
		if !one.Oldest.IsZero() {
			gauge(consumerOldest, float64(one.Oldest.UnixMilli())/1000, labels...)
		}
	}

	for _, level := range consumers.Levels() {
		gauge(consumerLevels, levels[level], string(level))
	}
	gauge(consumersUnseen, float64(len(r.Unseen)))
}
