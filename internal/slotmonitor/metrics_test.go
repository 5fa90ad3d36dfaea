package slotmonitor_test

import (
	"errors"
	"math"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// The alert TidegateSlotNotSeen must not fire for a polling source, which has no slot.
func TestPollingBacklogUpdatesTheLastLookMetric(t *testing.T) {
	registry := prometheus.NewRegistry()
	slotmonitor.NewMetrics(registry, true).ShowBacklog(slotmonitor.Backlog{Rows: 3, Age: 7})
	all, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	values := map[string]float64{}
	for _, f := range all {
		values[f.GetName()] = f.GetMetric()[0].GetGauge().GetValue()
	}
	if values["tidegate_guard_last_look_timestamp_seconds"] == 0 || values["outbox_unpublished_rows"] != 3 || values["outbox_oldest_unpublished_age_seconds"] != 7 {
		t.Error(values)
	}
}

func TestOneFailedLookWithdrawsEveryValue(t *testing.T) {
	registry := prometheus.NewRegistry()
	m := slotmonitor.NewMetrics(registry, true)
	m.Show([]slotmonitor.Report{{Slot: "s", Backlog: &slotmonitor.Backlog{Rows: 3}}}, nil)
	m.Show(nil, errors.New("connection refused"))
	all, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range all {
		known := !math.IsNaN(f.GetMetric()[0].GetGauge().GetValue())
		if known != (f.GetName() == "tidegate_guard_last_look_timestamp_seconds") {
			t.Error(f)
		}
	}
}
