package metrics_test

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	dto "github.com/prometheus/client_model/go"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/inbox/inboxprom"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/consumers"
	"github.com/tidegate-cdc/tidegate/internal/deliver"
	"github.com/tidegate-cdc/tidegate/internal/operate/maintain"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/receiver"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
)

//go:generate go test . -run TestMetricsPageIsFresh -update

var update = flag.Bool("update", false, "write docs/metrics.md")

func TestMetricsPageIsFresh(t *testing.T) {
	const page = "../../../docs/metrics.md"
	want := metricsPage(families(t))
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	got, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Error("docs/metrics.md is stale: run go generate ./internal/bridge/metrics")
	}
}

// TestMetricsFollowTheConventions runs the linter of Prometheus: base units, _total on counters, help on everything.
func TestMetricsFollowTheConventions(t *testing.T) {
	problems, err := promlint.NewWithMetricFamilies(families(t)).Lint()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		t.Errorf("%s: %s", p.Metric, p.Text)
	}
}

func TestSlotMetricsNameTheSlot(t *testing.T) {
	for _, f := range families(t) {
		if of := strings.TrimPrefix(f.GetName(), "tidegate_"); strings.HasPrefix(of, "slot_") || strings.HasSuffix(of, "_lsn") {
			if !slices.Contains(labels(f), "slot") {
				t.Errorf("%s has no label slot", f.GetName())
			}
		}
	}
}

// TestEveryLabelHasFewValues allows labels whose values are few and fixed, and event_type and consumer, which are capped.
func TestEveryLabelHasFewValues(t *testing.T) {
	bounded := []string{"slot", "status", "side", "reason", "version", "commit", "go", "event_type", "level", "cause", "kind", "table", "state", "name", "stream", "consumer", "server", "class"}
	for _, f := range families(t) {
		for _, l := range labels(f) {
			if !slices.Contains(bounded, l) {
				t.Errorf("%s has the label %s, which is not known to have few values", f.GetName(), l)
			}
		}
	}
}

// sampled returns the metrics of a bridge and of tidegate maintain with one sample in each, because a vector without samples is not
// exported.
func sampled() *metrics.Metrics {
	m := metrics.New("tidegate")
	for _, v := range m.CountersWithOneLabel() {
		v.WithLabelValues("x")
	}
	m.LSNs.Set(1, 1)
	m.SetParked(0, time.Time{})
	m.Checkpoint.Store(1)
	m.Tables.Set([]changes.Status{{Table: "x", State: changes.Copying, Copy: &changes.Progress{Estimate: 1}}})
	m.Verified.Set([]records.Verification{{Table: "x", Reason: "x", UpTo: time.Now(), NotCompared: 1}})
	m.Unsent.Set([]slotmonitor.Unsent{{Table: "x", Reason: "x"}})
	m.Consumers.Set(&consumers.Report{Consumers: []*consumers.Consumer{{
		Behind: new(uint64), Oldest: time.Now(), OldestWaiting: time.Now(), Lost: true, GivenUp: 1, PausedUntil: time.Now(), CatchingUp: true, Wait: &consumers.Wait{Cause: "x"},
	}}})
	m.Registry.MustRegister(deliver.WaitCollector("x", "x", func() receiver.Wait { return receiver.Wait{Cause: "x"} }))
	deliver.NewRequestMetrics().Register(m.Registry, "x", "x", func() int { return 1 })
	m.Registry.MustRegister(everyGauge{inboxprom.NewCollector(new(inbox.Consumer))})
	m.Reconnects.WithLabelValues("x", "x")
	maintain.NewMetrics(m.Registry).Show([]*maintain.Result{{Ahead: new(int)}}, nil)
	m.Slot.Show([]slotmonitor.Report{{Slot: "tidegate", Restart: 1, ServerStarted: time.Now(), Spill: &slotmonitor.Spill{}, WALStatus: "reserved", Causes: []slotmonitor.Cause{{Kind: slotmonitor.CauseBridgeDown}}}}, nil)
	m.Slot.ShowBacklog(slotmonitor.Backlog{Age: 2, Waited: 1})
	m.Slot.ShowServer(&slotmonitor.Server{})
	h := health.NewHealth(0)
	h.ReportCause("x", "x", "x")
	h.Degrade("x", "x")
	m.Registry.MustRegister(h.Collector(), health.ConnectionFaults(func() (postgres, nats string) { return "x", "x" }))
	return m
}

// everyGauge adds a sample for each gauge that a collector leaves out.
type everyGauge struct{ prometheus.Collector }

func (c everyGauge) Collect(out chan<- prometheus.Metric) {
	samples, descriptions := make(chan prometheus.Metric, 100), make(chan *prometheus.Desc, 100)
	c.Collector.Collect(samples)
	c.Describe(descriptions)
	close(samples)
	close(descriptions)

	collected := map[string]bool{}
	for sample := range samples {
		collected[sample.Desc().String()] = true
		out <- sample
	}
	for d := range descriptions {
		if !collected[d.String()] {
			out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, 0)
		}
	}
}

var described = regexp.MustCompile(`fqName: "([^"]+)"`)

// families returns the bridge's own metrics. The test fails if one of them has no sample.
func families(t *testing.T) []*dto.MetricFamily {
	t.Helper()
	m := sampled()
	all, err := m.Registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	all = slices.DeleteFunc(all, func(f *dto.MetricFamily) bool { return foreign(f.GetName()) })
	descriptions := make(chan *prometheus.Desc)
	go func() {
		defer close(descriptions)
		m.Registry.Describe(descriptions)
	}()
	for d := range descriptions {
		name := described.FindStringSubmatch(d.String())[1]
		known := slices.ContainsFunc(all, func(f *dto.MetricFamily) bool { return f.GetName() == name })
		if !known && !foreign(name) {
			t.Errorf("%s has no sample: add one to sampled, so that it is documented", name)
		}
	}
	return all
}

// foreign reports whether a metric is one of the Go runtime or of the process.
func foreign(name string) bool {
	return strings.HasPrefix(name, "go_") || strings.HasPrefix(name, "process_")
}

func labels(f *dto.MetricFamily) []string {
	var names []string
	for _, l := range f.GetMetric()[0].GetLabel() {
		names = append(names, l.GetName())
	}
	return names
}

const metricsHead = `<!-- Generated from internal/bridge/metrics/metrics.go by "go generate ./internal/bridge/metrics": do not edit. -->

# Metrics

| Served by | At | Metrics |
|---|---|---|
| ` + "`tidegate run` | `/metrics` of `http.listen` | all except `tidegate_maintain_…`, `tidegate_deliver_…` and `tidegate_inbox_…`" + ` |
| ` + "`tidegate monitor` | `/metrics` of `--monitor-listen` | `tidegate_slot_…` of every slot of the server, `tidegate_archiver_retained_bytes`, `outbox_unpublished_rows`, `outbox_oldest_unpublished_age_seconds`, `tidegate_guard_last_look_timestamp_seconds`, `tidegate_connection_fault`, `tidegate_build_info`" + ` |
| ` + "`tidegate maintain --every` | `/metrics` of `http.listen` | `tidegate_maintain_…`" + ` |
| ` + "`tidegate deliver` | `/metrics` of `--listen` | `tidegate_deliver_…`, `tidegate_inbox_…`, `tidegate_build_info`" + ` |
| ` + "A Go consumer | its own registry, with `inboxprom` | `tidegate_inbox_…`" + ` |

Times are in seconds, sizes in bytes, LSNs in bytes of WAL. The commands also serve the usual ` + "`go_…` and `process_…`" + ` metrics.

A value that could not be read is NaN or absent, and never the last one. A poller goes on counting its backlog while NATS is down.

| Each metric, followed by its type, labels and meaning |
|---|
`

// metricsPage gives each metric two rows of one column, because the names are too long to stand beside their meaning.
func metricsPage(families []*dto.MetricFamily) string {
	var b strings.Builder
	b.WriteString(metricsHead)
	for _, f := range families {
		kind := "*" + strings.ToLower(f.GetType().String()) + "*"
		if names := labels(f); len(names) > 0 {
			kind += " by `" + strings.Join(names, "`, `") + "`"
		}
		fmt.Fprintf(&b, "| `%s` |\n| %s: %s |\n", f.GetName(), kind, strings.ReplaceAll(f.GetHelp(), "|", `\|`))
	}
	return b.String()
}
