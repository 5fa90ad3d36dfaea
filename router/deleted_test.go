package router_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/router"
)

func TestOnlyAMissingFeatureWithoutAPlaceGoesToEveryArea(t *testing.T) {
	const berlin = "881f1d4891fffff"
	table := &event.Table{Name: "public.feature_outbox", Kind: event.KindFeature, Collection: "features"}
	route, err := router.New(router.Config{Source: "app", Table: table, Subject: "geo.{routing_key}.{h3}", H3Resolution: 1})
	if err != nil {
		t.Fatal(err)
	}

	missing := &geometry.Feature{Status: geometry.StatusMissing}
	wasInBerlin := &geometry.Feature{Status: geometry.StatusMissing, Previous: &geometry.Feature{Lon: 13.405, Lat: 52.525, HasPoint: true}}
	for _, c := range []struct {
		key, previousKey string
		feature          *geometry.Feature
		want             string
	}{
		{"", "", missing, "geo.%.$all.$all"},
		{"acme", "", missing, "geo.acme.$all.$all"},
		{"", "acme", missing, "geo.acme.$all.$all"},
		{berlin, "", missing, "geo." + berlin + ".15.4"},
		{"", berlin, missing, "geo." + berlin + ".15.4"},
		{"", "", wasInBerlin, "geo.811f3ffffffffff.15.4"},
		{"", "", &geometry.Feature{Status: geometry.StatusNull}, "geo.%.x.x"},
		{"", "", nil, "geo.%.x.x"},
	} {
		ev := &event.Event{Table: table, ID: []byte("1"), AggregateID: []byte("1"), RoutingKey: []byte(c.key), PreviousKey: []byte(c.previousKey)}
		var m, left event.Message
		if err := route.Fill(&m, ev, c.feature); err != nil || m.Subject != c.want {
			t.Errorf("the subject is %s (%v), want %s", m.Subject, err, c.want)
		}
		if has, err := route.Left(&left, &m, ev, c.feature); has || err != nil {
			t.Errorf("%s also goes to %s (%v)", c.want, left.Subject, err)
		}
	}
}
