package metrics

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"

	"github.com/tidegate-cdc/tidegate/internal/consumers"
)

func valueOf(t *testing.T, m prometheus.Metric) float64 {
	t.Helper()
	var d dto.Metric
	if err := m.Write(&d); err != nil {
		t.Fatal(err)
	}
	return d.GetCounter().GetValue()
}

func TestCountersAddUpOverSessions(t *testing.T) {
	m := New("s")
	for _, n := range []uint64{3, 5} { // the second session's count is already above the first's when it is first read
		m.NewSession()
		m.Statuses.Set(n)
		m.Statuses.Set(n + 1)
		m.SetRetries(map[string]uint64{"timeout": n})
	}
	if got := valueOf(t, m.Statuses); got != 10 {
		t.Errorf("%v statuses, want 10", got)
	}
	if got := valueOf(t, m.retries.WithLabelValues("timeout")); got != 8 {
		t.Errorf("%v retries, want 8", got)
	}
}

func TestLabelsFromUsersDataAreBounded(t *testing.T) {
	m := New("s")
	report := &consumers.Report{}
	const names = 3 * maxEventTypes
	for i := range names {
		name := strings.Repeat("x", i%4) + strings.Repeat([]string{"é", "\xff", "𝄞"}[i%3], 10_000) + fmt.Sprint(i)
		m.EventType([]byte(name)).Inc()
		m.EventType([]byte("Placed")).Inc()
		m.EventType([]byte(name)).Inc()
		report.Consumers = append(report.Consumers, &consumers.Consumer{Identity: consumers.Identity{Name: name, Stream: name}})
	}
	m.Consumers.Set(report)
	families, err := m.Registry.Gather()
	if err != nil {
		t.Fatalf("%.300v", err)
	}
	counted := 0.0
	for _, f := range families {
		if len(f.GetMetric()) > maxEventTypes+1 {
			t.Errorf("%s has %d series", f.GetName(), len(f.GetMetric()))
		}
		for _, series := range f.GetMetric() {
			counted += series.GetCounter().GetValue()
			for _, l := range series.GetLabel() {
				if len(l.GetValue()) > 255 || !utf8.ValidString(l.GetValue()) {
					t.Fatalf("%s of %s has %d bytes: %.40q", l.GetName(), f.GetName(), len(l.GetValue()), l.GetValue())
				}
			}
		}
	}
	if placed := valueOf(t, m.relayed.WithLabelValues("Placed")); counted != 3*names || placed != names {
		t.Errorf("%v rows are counted, and %v of the short type", counted, placed)
	}
}

func TestEventTypesAreCapped(t *testing.T) {
	m := New("tidegate")
	for i := range 3 * maxEventTypes {
		m.EventType(fmt.Appendf(nil, "type-%d", i)).Inc()
	}
	all, err := m.Registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		if f.GetName() == "outbox_rows_relayed_total" && len(f.GetMetric()) == maxEventTypes+1 {
			return
		}
	}
	t.Errorf("outbox_rows_relayed_total does not have %d event types and other", maxEventTypes)
}
