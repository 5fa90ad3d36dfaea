package metrics

import (
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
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
