package inflight

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

func TestRemovalDoesNotGetTheGeometryOfALaterFeature(t *testing.T) {
	place := []byte("{4326,13,52,13,52,13,52}")
	for _, tt := range []struct {
		kind        string
		place       []byte
		found, want geometry.Status
	}{
		{"removed", place, geometry.StatusStale, geometry.StatusMissing},
		{"removed", place, geometry.StatusOK, geometry.StatusMissing},
		{"removed", place, geometry.StatusNewer, geometry.StatusMissing},
		{"removed", nil, geometry.StatusStale, geometry.StatusMissing},
		{"removed", nil, geometry.StatusOK, geometry.StatusOK}, // only marked as removed
		{"changed", place, geometry.StatusStale, geometry.StatusStale},
	} {
		r := &Row{Outbox: &source.Outbox{Features: &lookup.Table{}, Places: &lookup.Table{}}}
		r.Event.EventType, r.Event.PreviousPlace = []byte(tt.kind), tt.place
		*r.AddLookups(nil)[0].Feature = geometry.Feature{Status: tt.found, HasPoint: true}
		f := r.FinishLookups()
		if f.Status != tt.want || f.HasPoint == (tt.want == geometry.StatusMissing) || (f.Previous == nil) != (tt.place == nil) {
			t.Errorf("%s, found %s: %+v", tt.kind, tt.found, f)
		}
	}
}
