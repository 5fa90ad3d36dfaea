package inflight

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geo/features"
	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/router"
)

// withProperties builds the event of a feature that has moved. found is what the look-up returns besides its geometries, which have 10 bytes each.
func withProperties(t *testing.T, room int, found lookup.Row) *Row {
	t.Helper()
	r := moved(t, "")
	r.Event.RoutingKey = nil
	r.Previous = &features.Version{Geometry: []byte("before")}
	r.Outbox.Features = &lookup.Table{Properties: []string{"a"}, MaxBytes: room}
	route, err := router.New(router.Config{Source: "app", Table: r.Outbox.Table, Subject: "geo.{h3}"})
	noError(t, err)
	r.Outbox.Route = route

	b := Builder{LookUp: func(_ context.Context, batch []*lookup.Row) (int, error) {
		*batch[0].Feature = geometry.Feature{Status: geometry.StatusOK, JSON: []byte(`"at-berth"`), HasPoint: true}
		*batch[1].Feature = geometry.Feature{Status: geometry.StatusOK, JSON: []byte(`"at-roads"`), HasPoint: true, Lon: 90}
		batch[0].Values, batch[0].Properties = found.Values, found.Properties
		batch[0].Unreadable = found.Unreadable
		return 2, nil
	}}
	noError(t, b.Build(t.Context(), []*Row{r}))
	return r
}

func TestBothMessagesOfAMoveHaveThePropertiesAndTheGeometriesThatFit(t *testing.T) {
	for room, want := range map[int]int{0: 2, 27: 2, 26: 1, 17: 1, 16: 0} {
		r := withProperties(t, room, lookup.Row{Values: []byte("23 (1)"), Properties: []byte(`{"a":1}`)})
		if r.Pub.First == nil || r.Event.PreviousKey == nil {
			t.Fatalf("%d bytes: the previous place is not told, or would not be after parking: %v", room, r.Unpublishable)
		}
		for _, body := range [][]byte{r.Pub.First.Body, r.Pub.Msg.Body} {
			complete := event.IsJSON(body) && bytes.HasSuffix(body, []byte(`,"properties":{"a":1},"properties_status":"ok"}`))
			if !complete || bytes.Count(body, []byte(`"at-`)) != want {
				t.Errorf("%d bytes: got %s", room, body)
			}
		}
	}
}

func TestAbsentPropertiesAreNamedAndUnreadableOnesParkTheirRow(t *testing.T) {
	if body := withProperties(t, 0, lookup.Row{}).Pub.Msg.Body; !bytes.HasSuffix(body, []byte(`"properties":null,"properties_status":"missing"}`)) {
		t.Errorf("got %s", body)
	}
	if r := withProperties(t, 0, lookup.Row{Unreadable: errors.ErrUnsupported}); r.Unpublishable == nil {
		t.Errorf("got %s", r.Pub.Msg.Body)
	}
}
