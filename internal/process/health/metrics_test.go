package health

import (
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func TestMetricsNameThePresentProblemsWithoutTheirDetails(t *testing.T) {
	h := NewHealth(0)
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(h.Collector())
	expect := func(want ...string) {
		t.Helper()
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, f := range families {
			for _, m := range f.GetMetric() {
				got = append(got, f.GetName()+" "+m.GetLabel()[0].GetValue())
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	expect()

	h.Report("nats", "connection refused")
	h.Degrade("copy 17", "waits")
	h.Degrade("copy 18", "waits")
	h.Degrade("table check", "timeout")
	expect("tidegate_problem nats", "tidegate_restriction copy", "tidegate_restriction table_check")

	h.Clear("nats")
	h.Degrade("copy 17", "")
	h.Degrade("table check", "")
	expect("tidegate_restriction copy")
}
