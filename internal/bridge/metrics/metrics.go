// Package metrics holds the Prometheus metrics of a bridge, and the figures that its status reports.
package metrics

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/internal/geo/features"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// maxEventTypes bounds the values of the label event_type, because an application may put ids there and flood Prometheus.
const maxEventTypes = 200

// Metrics holds the metrics of a bridge and their registry.
type Metrics struct {
	Registry *prometheus.Registry

	relayed       *prometheus.CounterVec
	eventTypes    map[string]prometheus.Counter
	lastType      string
	lastCounter   prometheus.Counter
	retryCounts   map[string]*Follower
	LSNs          *LSNs
	Active        prometheus.Gauge
	RowsInFlight  prometheus.Gauge
	BytesInFlight prometheus.Gauge
	Publish       prometheus.Histogram
	CommitToAck   prometheus.Histogram
	retries       *prometheus.CounterVec
	Duplicates    prometheus.Counter
	Filtered      prometheus.Counter
	Skipped       prometheus.Counter
	// Checkpoint is when the checkpoint was last written, in Unix nanoseconds. It is 0 if that is unknown.
	Checkpoint       atomic.Int64
	Lookup           prometheus.Histogram
	LookupRows       *prometheus.CounterVec
	LookupFallbacks  prometheus.Counter
	DirectChanges    *prometheus.CounterVec
	LookupsByPrimary prometheus.Counter
	Reconnects       *prometheus.CounterVec
	Statuses         *Follower

	// parked is nil while the parked rows are unknown.
	parked     atomic.Pointer[parkedRows]
	ParkingRun ParkingRun

	Tables    Tables
	Unsent    Unsent
	Verified  Verified
	Consumers Consumers

	Slot              *slotmonitor.Metrics
	Heartbeat         *slotmonitor.Heartbeat
	HeartbeatFailures prometheus.Counter
}

type parkedRows struct {
	count int
	// oldest is when the oldest row was parked. It is zero if none is.
	oldest time.Time
}

// fastBuckets are for durations from a tenth of a millisecond to a minute, in seconds.
var fastBuckets = []float64{.0001, .00025, .0005, .001, .0025, .005, .01, .025, .05, .1, .25, .5, 1, 2.5, 5, 10, 30, 60}

// New creates and registers the metrics of one bridge. Those about the slot have the label slot.
func New(slot string) *Metrics {
	m := &Metrics{Registry: health.NewRegistry(), eventTypes: map[string]prometheus.Counter{}, retryCounts: map[string]*Follower{}}
	f := factory{m.Registry, prometheus.Labels{"slot": slot}}

	m.relayed = f.counterVec("outbox_rows_relayed_total", "Outbox rows and changes of tables stored in JetStream, by event type (200 types at most, then \"other\"; cut to 255 bytes).", "event_type")
	m.LSNs = newLSNs(f.slot)
	m.Registry.MustRegister(m.LSNs)
	m.Active = f.gauge("tidegate_active", "1 while this instance holds the slot or polls, 0 while it is a standby.")
	m.RowsInFlight = f.gauge("tidegate_in_flight_events", "Rows received that are not stored yet, or that follow such a row; with polling, the rows of the batches that are being sent.")
	m.BytesInFlight = f.gauge("tidegate_in_flight_bytes", "Memory used by rows in flight.")
	m.Publish = f.histogram("tidegate_publish_seconds", "From sending a message to its PubAck.")
	m.CommitToAck = f.histogram("tidegate_commit_to_ack_seconds", "From the commit in PostgreSQL to the PubAck (two clocks). With polling it begins at the row's `created_at`, and leaves out outboxes that have `due`, or no `created_at` with a time zone.")
	m.retries = f.counterVec("tidegate_publish_retries_total", "Messages that have to be sent again, by reason.", "reason")
	m.Duplicates = f.counter("tidegate_publish_duplicates_total", "Messages that the stream already had.")
	m.Filtered = f.counter("tidegate_filtered_rows_total", "Rows from the slot that outboxes[].only excludes.")
	m.Skipped = f.counter("tidegate_skipped_stored_total", "Rows that were read again, and skipped because they were already stored.")
	f.gaugeIfKnown("tidegate_checkpoint_age_seconds", "Time since this instance last wrote the checkpoint. Absent before the first time, on a standby, and with polling.", m.CheckpointAge)
	m.Lookup = f.histogram("tidegate_lookup_seconds", "One batch of geometry look-ups.")
	m.LookupRows = f.counterVec("tidegate_lookup_rows_total", "Looked-up rows, by geometry status.", "status")
	m.LookupFallbacks = f.counter("tidegate_lookup_fallbacks_total", "Events of outboxes with geometry: wal whose geometry was looked up, because their transaction did not contain it or changed too much.")
	m.DirectChanges = f.counterVec("tidegate_unannounced_changes_total", "Feature changes by transactions without a feature event, by kind (created, changed, removed), with geometry: wal. Changes that are read again are counted again.", "kind")
	for _, kind := range features.ChangeKinds { // exported from the start, so that the first import shows as an increase
		m.DirectChanges.WithLabelValues(kind)
	}
	m.LookupsByPrimary = f.counter("tidegate_lookup_primary_rows_total", "Looked-up rows that the primary answered instead of the server of `postgres.lookup_url`.")
	f.gaugeIfKnown("tidegate_parked_rows", "Rows that are parked, or wait behind one that is. Absent while this instance is not active.", m.parkedCount)
	f.gaugeIfKnown("tidegate_parked_oldest_age_seconds", "Time since the oldest parked row was parked; 0 if there is none. Absent while this instance is not active.", m.ParkedAge)
	m.Reconnects = f.counterVec("tidegate_reconnects_total", "Lost connections, by side (postgres, nats) and reason. Failed attempts to connect again do not count.", "side", "reason")
	m.Statuses = f.Follower("tidegate_status_updates_total", "Standby status updates sent to PostgreSQL.")

	m.Registry.MustRegister(&m.Tables, &m.Unsent, &m.Verified, &m.Consumers)
	m.Slot = slotmonitor.NewMetrics(m.Registry, true)
	m.Heartbeat = slotmonitor.NewHeartbeat()
	m.Registry.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tidegate_heartbeat_seconds", ConstLabels: f.slot,
		Help: "Time from writing a heartbeat to receiving it from the slot: of the last one, or the age of a pending one if that is longer; NaN before the first, and while none can be written.",
	}, func() float64 { return float64(m.Heartbeat.Seconds(time.Now())) }))
	m.HeartbeatFailures = f.counter("tidegate_heartbeat_failures_total", "Heartbeats that could not be written.")
	return m
}

// EventType returns the counter of an event type. It avoids a look-up by label for each row. Only one goroutine at a time may call it.
func (m *Metrics) EventType(name []byte) prometheus.Counter {
	if m.lastCounter != nil && string(name) == m.lastType { // most rows have the same type as the one before
		return m.lastCounter
	}
	c := m.findEventType(name)
	m.lastType, m.lastCounter = string(name), c
	return c
}

// findEventType returns the counter of an event type, and creates it if it is new. Beyond maxEventTypes, new types share the label "other".
func (m *Metrics) findEventType(name []byte) prometheus.Counter {
	if c, ok := m.eventTypes[string(name)]; ok {
		return c
	}
	t := typeLabel(name)
	if c, ok := m.eventTypes[t]; ok {
		return c
	}
	if len(m.eventTypes) >= maxEventTypes {
		return m.relayed.WithLabelValues("other")
	}
	c := m.relayed.WithLabelValues(t)
	m.eventTypes[t] = c
	return c
}

// NewSession prepares the Followers for counts that start at zero again. The loop's goroutine calls it.
func (m *Metrics) NewSession() {
	m.Statuses.last = 0
	for _, f := range m.retryCounts {
		f.last = 0
	}
}

// SetRetries updates the counters of retries to what the publisher has counted in this session.
func (m *Metrics) SetRetries(counts map[string]uint64) {
	for reason, n := range counts {
		f := m.retryCounts[reason]
		if f == nil {
			f = &Follower{Counter: m.retries.WithLabelValues(reason)}
			m.retryCounts[reason] = f
		}
		f.Set(n)
	}
}

// AddRetries adds to the counter of retries for a reason. It is safe for concurrent use.
func (m *Metrics) AddRetries(reason string, n uint64) {
	m.retries.WithLabelValues(reason).Add(float64(n))
}

// Follower is a counter that follows a count kept elsewhere. That count starts at zero in each session.
type Follower struct {
	prometheus.Counter
	last uint64
}

// Set raises the counter to follow the count n. It must not be lower than at the last call, unless NewSession was called since.
func (f *Follower) Set(n uint64) {
	f.Add(float64(n - f.last))
	f.last = n
}

// CheckpointAge returns the seconds since the checkpoint was written, or NaN.
func (m *Metrics) CheckpointAge() float64 {
	at := m.Checkpoint.Load()
	if at == 0 {
		return math.NaN()
	}
	return time.Since(time.Unix(0, at)).Seconds()
}

// ParkedAge returns the seconds since the oldest row was parked: 0 if there is none, NaN if that is unknown.
func (m *Metrics) ParkedAge() float64 {
	switch parked := m.parked.Load(); {
	case parked == nil:
		return math.NaN()
	case parked.oldest.IsZero():
		return 0
	default:
		return time.Since(parked.oldest).Seconds()
	}
}

func (m *Metrics) parkedCount() float64 {
	parked := m.parked.Load()
	if parked == nil {
		return math.NaN()
	}
	return float64(parked.count)
}

// SetParked sets how many rows are parked or wait behind one, and when the oldest was parked.
func (m *Metrics) SetParked(rows int, oldest time.Time) { m.parked.Store(&parkedRows{rows, oldest}) }

// ForgetParked makes the number and the age of parked rows unknown.
func (m *Metrics) ForgetParked() { m.parked.Store(nil) }

// factory creates metrics and registers them.
type factory struct {
	registry *prometheus.Registry
	slot     prometheus.Labels
}

func (f factory) counter(name, help string) prometheus.Counter {
	c := prometheus.NewCounter(prometheus.CounterOpts{Name: name, Help: help})
	f.registry.MustRegister(c)
	return c
}

func (f factory) Follower(name, help string) *Follower {
	return &Follower{Counter: f.counter(name, help)}
}

func (f factory) counterVec(name, help string, labels ...string) *prometheus.CounterVec {
	c := prometheus.NewCounterVec(prometheus.CounterOpts{Name: name, Help: help}, labels)
	f.registry.MustRegister(c)
	return c
}

func (f factory) gauge(name, help string) prometheus.Gauge {
	g := prometheus.NewGauge(prometheus.GaugeOpts{Name: name, Help: help})
	f.registry.MustRegister(g)
	return g
}

// gaugeIfKnown creates a gauge that is absent while value returns NaN. A NaN would make the sum over all instances NaN too.
func (f factory) gaugeIfKnown(name, help string, value func() float64) {
	f.registry.MustRegister(knownGauge{prometheus.NewDesc(name, help, nil, nil), value})
}

type knownGauge struct {
	desc  *prometheus.Desc
	value func() float64
}

// Describe sends the description of the gauge.
func (g knownGauge) Describe(out chan<- *prometheus.Desc) { out <- g.desc }

// Collect sends its value, if that is known.
func (g knownGauge) Collect(out chan<- prometheus.Metric) {
	if value := g.value(); !math.IsNaN(value) {
		out <- prometheus.MustNewConstMetric(g.desc, prometheus.GaugeValue, value)
	}
}

func (f factory) histogram(name, help string) prometheus.Histogram {
	h := prometheus.NewHistogram(prometheus.HistogramOpts{Name: name, Help: help, Buckets: fastBuckets})
	f.registry.MustRegister(h)
	return h
}
