package slotmonitor

import (
	"cmp"
	"math"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Metrics exports the latest reports. Every slot metric has the label slot, and all values of a scrape come from the same look.
// If a look fails, the slot metrics disappear instead of showing outdated values.
type Metrics struct {
	backlog bool

	mu sync.Mutex
	// polled is the backlog of a source without a slot.
	polled  *Backlog
	reports []Report
	server  *Server
	readAt  time.Time
}

// NewMetrics creates and registers the metrics. backlog adds those of the outboxes.
func NewMetrics(registry *prometheus.Registry, backlog bool) *Metrics {
	m := &Metrics{backlog: backlog}
	registry.MustRegister(m)
	return m
}

// measure is one metric of a slot. Without a value it returns no samples.
type measure struct {
	*prometheus.Desc
	samples func(*Report) []sample
}

type sample struct {
	// label is empty if slot is the only label.
	label string
	value float64
}

func slotDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("tidegate_slot_"+name, help, append([]string{"slot"}, labels...), nil)
}

func known(n Number) []sample {
	if math.IsNaN(float64(n)) {
		return nil
	}
	return []sample{{"", float64(n)}}
}

func truth(label string, is bool) sample {
	if is {
		return sample{label, 1}
	}
	return sample{label, 0}
}

func measures() []measure {
	return []measure{
		{
			slotDesc("retained_bytes", "WAL that the slot retains: current LSN minus restart_lsn."),
			func(r *Report) []sample { return known(r.Retained) },
		},
		{slotDesc("restart_lsn", "The slot's restart_lsn, in bytes of WAL. PostgreSQL retains the WAL from there on."), restartLSN},
		{
			slotDesc("growth_bytes_per_second", "Growth of the retained WAL during the last 5 minutes; negative while it shrinks."),
			func(r *Report) []sample { return known(r.Growth5m) },
		},
		{
			slotDesc("unconfirmed_bytes", "Replication lag in bytes: WAL not yet confirmed, current LSN minus confirmed_flush_lsn."),
			func(r *Report) []sample { return known(r.Unconfirmed) },
		},
		{
			slotDesc("safe_bytes", "WAL that may still be written before the slot is lost or monitor.wal_limit is reached; +Inf without a limit."),
			func(r *Report) []sample { return known(r.Safe) },
		},
		{
			slotDesc("used_ratio", "Share of the WAL limit that the slot has used, as `tidegate status` shows it. Absent without a limit."),
			func(r *Report) []sample { return known(r.Used) },
		},
		{
			slotDesc("own", "1 for the slot of the configured source, 0 for the other slots that the monitor sees."),
			func(r *Report) []sample { return []sample{truth("", r.Own)} },
		},
		{slotDesc("server", "Always 1. The label `server` is the time at which the slot's server started, and tells slots of the same name apart.", "server"), serverStart},
		{
			slotDesc("active", "1 while a walsender serves the slot."),
			func(r *Report) []sample { return []sample{truth("", r.Active)} },
		},
		{
			slotDesc("inactive_seconds", "Time since the slot was last active, as far as is known; 0 while it is active."),
			func(r *Report) []sample { return known(r.Inactive) },
		},
		{
			slotDesc("eta_seconds", "Time until the safe bytes are used up at the current growth rate; +Inf without growth or without a limit."),
			func(r *Report) []sample { return known(r.ETA) },
		},
		{
			slotDesc("spill_files_bytes", "Size of the files in which PostgreSQL keeps large transactions for the slot. Needs PostgreSQL 15 and pg_monitor."),
			func(r *Report) []sample { return known(r.Spill.files()) },
		},
		{
			slotDesc("spill_written_bytes", "Bytes seen to be written to spill files during the last hour. Needs PostgreSQL 14."),
			func(r *Report) []sample { return known(r.Spill.written()) },
		},
		{slotDesc("wal_status", "1 for the slot's current wal_status.", "status"), walStatus},
		{slotDesc("level", "1 for the slot's current level (ok, warn, critical, lost), 0 for the others.", "level"), level},
		{slotDesc("cause", "1 for each reason why the slot retains WAL.", "cause"), causes},
	}
}

func restartLSN(r *Report) []sample {
	if r.Restart == 0 {
		return nil
	}
	return []sample{{"", float64(r.Restart)}}
}

func serverStart(r *Report) []sample {
	if r.ServerStarted.IsZero() {
		return nil
	}
	return []sample{{r.ServerStarted.UTC().Format(time.RFC3339Nano), 1}}
}

func walStatus(r *Report) []sample {
	if r.WALStatus == "" {
		return nil
	}
	return []sample{{r.WALStatus, 1}}
}

func level(r *Report) (all []sample) {
	for _, l := range Levels() {
		all = append(all, truth(string(l), r.Level == l))
	}
	return all
}

func causes(r *Report) (all []sample) {
	for _, c := range r.Causes {
		all = append(all, sample{string(c.Kind), 1})
	}
	return all
}

func readAtDesc() *prometheus.Desc {
	return prometheus.NewDesc("tidegate_guard_last_look_timestamp_seconds", "When the slots, or with polling the unpublished rows, were last read from the server; 0 before the first successful read.", nil, nil)
}

func archiverDesc() *prometheus.Desc {
	const help = "WAL that PostgreSQL retains because its archiver fails or has stalled; otherwise 0. With polling, only the monitor exports it."
	return prometheus.NewDesc("tidegate_archiver_retained_bytes", help, nil, nil)
}

func rowsDesc() *prometheus.Desc {
	return prometheus.NewDesc("outbox_unpublished_rows", "Committed outbox rows that are not known to be published, counted up to 100,000; NaN if unknown. With a slot it is 0 while the bridge keeps up, and otherwise an upper bound. Rows that are older than the slot are not counted.", nil, nil)
}

func ageDesc() *prometheus.Desc {
	return prometheus.NewDesc("outbox_oldest_unpublished_age_seconds", "Age of the oldest unpublished outbox row; 0 if there is none, NaN if unknown.", nil, nil)
}

func waitDesc() *prometheus.Desc {
	return prometheus.NewDesc("tidegate_unpublished_wait_seconds", "With polling, the longest time for which an unpublished row can have waited. Absent unless that is less than the age of the oldest row, as with backdated rows.", nil, nil)
}

// Describe sends the descriptions of all metrics.
func (m *Metrics) Describe(out chan<- *prometheus.Desc) {
	for _, metric := range measures() {
		out <- metric.Desc
	}
	out <- readAtDesc()
	out <- archiverDesc()
	if m.backlog {
		out <- rowsDesc()
		out <- ageDesc()
		out <- waitDesc()
	}
}

// Collect sends the values of the last look.
func (m *Metrics) Collect(out chan<- prometheus.Metric) {
	m.mu.Lock()
	defer m.mu.Unlock()
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}

	for _, metric := range measures() {
		for i := range m.reports {
			r := &m.reports[i]
			for _, s := range metric.samples(r) {
				labels := []string{r.Slot}
				if s.label != "" {
					labels = append(labels, s.label)
				}
				gauge(metric.Desc, s.value, labels...)
			}
		}
	}

	readAt := 0.0
	if !m.readAt.IsZero() {
		readAt = float64(m.readAt.UnixMilli()) / 1e3
	}
	gauge(readAtDesc(), readAt)
	if m.server != nil {
		gauge(archiverDesc(), float64(cmp.Or(m.server.Archiver, &Archiver{}).Retained))
	}

	if m.backlog {
		b := Backlog{Rows: Unknown(), Age: Unknown()}
		if m.polled != nil {
			b = *m.polled
		}
		for i := range m.reports {
			if m.reports[i].Backlog != nil {
				b = *m.reports[i].Backlog
			}
		}
		gauge(rowsDesc(), float64(b.Rows))
		gauge(ageDesc(), float64(b.Age))
		if b.Waited > 0 {
			gauge(waitDesc(), float64(b.Waited))
		}
	}
}

// ShowBacklog sets the backlog of a source without a slot.
func (m *Metrics) ShowBacklog(b Backlog) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.polled = &b
	m.readAt = time.Now()
}

// ShowUncounted makes the backlog of a source without a slot unknown.
func (m *Metrics) ShowUncounted(why error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.polled = &Backlog{Rows: Unknown(), Age: Unknown(), Why: why.Error()}
}

// ReadAt returns when the server was last read. It is zero before the first time.
func (m *Metrics) ReadAt() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.readAt
}

// Polled returns the backlog of a source without a slot, nil if it has one or the rows were not counted yet.
func (m *Metrics) Polled() *Backlog {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.polled
}

// ShowServer sets the state of the server.
func (m *Metrics) ShowServer(s *Server) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.server = s
}

// Server returns the state of the server, or nil if the last look has failed.
func (m *Metrics) Server() *Server {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.server
}

// Show sets the reports of a look, or the error that it failed with.
func (m *Metrics) Show(reports []Report, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil {
		m.reports, m.server = nil, nil
		return
	}
	m.reports = reports
	m.readAt = time.Now()
}
