package instance

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

func warnings(r *Resources) int { return len(r.Health.Readiness().Degraded) }

func TestChangedSettingsOfAnyStreamEndTheSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := unconnected(t)
		r.contest.readAt = time.Now()
		all := r.Source.All()
		all[1].Stream = all[0].Stream
		for i, o := range all {
			err := r.CheckSettings(t.Context(), func(s *publish.Stream) bool { return s == o.Stream })
			if !errors.Is(err, inflight.ErrStreamChanged) {
				t.Errorf("stream %d: got %v", i, err)
			}
		}
	})
}

func TestEveryPollerKeepsTheStreamsAndHearsOfEachDamagedRecord(t *testing.T) {
	r := unconnected(t)
	fork, err := r.Fork()
	noError(t, err)
	for i, o := range fork.Source.Outboxes {
		table := o.Table.Name
		if o.Stream != r.Source.Outboxes[i].Stream || r.WaitsForRecord(table) {
			t.Errorf("%s has the stream or the damage of another outbox", table)
		}
		fork.ReportDamage(&kvrecord.DamagedError{Key: table, Table: table})
		if !r.WaitsForRecord(table) || warnings(r) != i+1 {
			t.Errorf("%s: got %+v", table, r.Health.Readiness())
		}
	}
}

func TestUnusableGeometriesAreReportedForEachLayer(t *testing.T) {
	r := unconnected(t)
	unusable, usable := geometry.Feature{Status: geometry.StatusUnsupported}, geometry.Feature{HasPoint: true}
	for i, step := range []struct {
		layer, ids string
		found      geometry.Feature
		want       int
	}{
		{"a", "1123344", unusable, 0},
		{"b", "12345", usable, 0},
		{"a", "1234", usable, 0},
		{"a", "5", unusable, 1},
		{"b", "123456", unusable, 2},
		{"a", "12345", geometry.Feature{Status: geometry.StatusNull}, 2},
		{"a", "1234", usable, 2},
		{"a", "5", usable, 1},
		{"a", "6", unusable, 1},
	} {
		o := &source.Outbox{Table: &event.Table{Name: step.layer}, Features: &lookup.Table{}}
		for _, id := range []byte(step.ids) {
			r.observeGeometry(&inflight.Row{Outbox: o, Event: event.Event{AggregateID: []byte{id}}}, &step.found)
		}
		if warnings(r) != step.want {
			t.Fatalf("step %d: got %+v", i, r.Health.Readiness())
		}
	}
}

func TestParkedRowsAreAsOldAsTheirOldest(t *testing.T) {
	var got ParkedStats
	for _, second := range []int64{2, 1, 3} {
		got.Add(time.Unix(second, 0), second == 1)
	}
	if got != (ParkedStats{Rows: 3, Parked: 2, Oldest: time.Unix(1, 0)}) {
		t.Errorf("got %+v", got)
	}
}
