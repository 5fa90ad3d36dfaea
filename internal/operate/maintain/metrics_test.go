package maintain_test

import (
	"errors"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/internal/operate/maintain"
)

func TestOnlyMeasuredOutboxesHaveGauges(t *testing.T) {
	registry := prometheus.NewRegistry()
	m := maintain.NewMetrics(registry)
	a := &maintain.Result{Table: "a", Bytes: 1, Ahead: new(2)}
	b := &maintain.Result{Table: "b", Bytes: 1, Ahead: new(2)}
	for i, run := range []struct {
		results []*maintain.Result
		series  int
	}{
		{[]*maintain.Result{a, b}, 8},
		{[]*maintain.Result{a, {Table: "b", SizeUnknown: true}}, 4},
		{nil, 0},
		{[]*maintain.Result{b}, 4},
	} {
		m.Show(run.results, errors.New("a part has failed"))
		families, err := registry.Gather()
		if err != nil {
			t.Fatal(err)
		}
		series := 0
		for _, f := range families {
			for _, s := range f.GetMetric() {
				if s.GetGauge() != nil && len(s.GetLabel()) > 0 {
					series++
				}
				if f.GetName() == "tidegate_maintain_last_success_timestamp_seconds" && s.GetGauge().GetValue() != 0 {
					t.Errorf("run %d has failed, and counts as a success", i)
				}
			}
		}
		if series != run.series {
			t.Errorf("run %d leaves %d gauges of outboxes, want %d", i, series, run.series)
		}
	}
}
