package router

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// wasInBerlin returns now as the geometry of a feature whose row has Berlin as its previous place.
func wasInBerlin(t testing.TB, now *geometry.Feature) *geometry.Feature {
	t.Helper()
	place, ok := geometry.ParsePlace([]byte("{4326,13.405,52.525,13.4,52.52,13.41,52.53}"))
	now.Previous = &geometry.Feature{}
	if !ok || !now.Previous.Locate(place) {
		t.Fatal("the place is not valid")
	}
	return now
}

// Unlike a previous geometry, a previous place is known where the feature is looked up, or not read at all.
func TestPreviousPlaceDeterminesThePreviousSubject(t *testing.T) {
	const bbox, tiles = `"bbox":[13.4,52.52,13.41,52.53],"geometry":null}`, `,"tiles":[[12,2200,1343]`
	for name, c := range map[string]struct {
		subject, key, before string
		now                  *geometry.Feature
		subjectNow, left     string
		body                 string // its end, from "previous" on
	}{
		"moved":                     {"geo.{h3}", "", "", pointAt(t, 2.35, 48.85), "geo." + parisH3, "geo." + berlinH3, `"previous":{"routing_key":"` + berlinCell + `",` + bbox + `,"tiles":[[12,2074,1409],[12,2200,1343]]}`},
		"moved, with a finer key":   {"geo.{routing_key}", "8a1fb4662497fff", "", pointAt(t, 2.35, 48.85), "geo.8a1fb4662497fff", "geo.8a1f1d48918ffff", `"previous":{"routing_key":"8a1f1d48918ffff",` + bbox + `,"tiles":[[12,2074,1409],[12,2200,1343]]}`},
		"moved within the cell":     {"geo.{h3}", "", "", pointAt(t, 13.4051, 52.525), "geo." + berlinH3, "", `"previous":{"routing_key":"` + berlinCell + `",` + bbox + tiles + `]}`},
		"previous key in the row":   {"geo.{h3}", "", nearbyCell, pointAt(t, 2.35, 48.85), "geo." + parisH3, "geo." + nearbyH3, `"previous":{"routing_key":"` + nearbyCell + `",` + bbox + `,"tiles":[[12,2074,1409],[12,2200,1343]]}`},
		"deleted":                   {"geo.{h3}", "", "", &geometry.Feature{Status: geometry.StatusMissing}, "geo." + berlinH3, "", `"previous":{"routing_key":"` + berlinCell + `",` + bbox + tiles + `]}`},
		"moved, and deleted since":  {"geo.{h3}", parisCell, "", &geometry.Feature{Status: geometry.StatusMissing}, "geo." + parisH3, "geo." + berlinH3, `"previous":{"routing_key":"` + berlinCell + `",` + bbox + tiles + `]}`},
		"geometry not read":         {"geo.{h3}", parisCell, "", &geometry.Feature{}, "geo." + parisH3, "geo." + berlinH3, `"previous":{"routing_key":"` + berlinCell + `",` + bbox + tiles + `]}`},
		"geometry not read, no key": {"geo.{h3}", "", "", &geometry.Feature{}, "geo." + berlinH3, "", `"previous":{"routing_key":"` + berlinCell + `",` + bbox + tiles + `]}`},
	} {
		t.Run(name, func(t *testing.T) {
			r, err := New(Config{Source: "app", Table: featureOutbox, Subject: c.subject, H3Resolution: 8, Tiles: Tiles{Zooms: []int{12}, Max: 64}})
			if err != nil {
				t.Fatal(err)
			}
			ev, left := move(), event.Message{}
			ev.RoutingKey, ev.PreviousKey = []byte(c.key), []byte(c.before)
			now := fill(t, r, ev, wasInBerlin(t, c.now))
			if _, err := r.Left(&left, now, ev, c.now); err != nil || now.Subject != c.subjectNow || left.Subject != c.left {
				t.Errorf("subject %s, previous subject %q, %v", now.Subject, left.Subject, err)
			}
			if !strings.HasSuffix(string(now.Body), c.body) {
				t.Errorf("%s\nends with %s", now.Body, c.body)
			}
			if read := strings.Contains(string(now.Body), "geometry_status"); read != (c.now.Status != "") {
				t.Errorf("a geometry that was not read is described: %s", now.Body)
			}
		})
	}
}

func TestFeatureThatStayedHasNoPreviousPlace(t *testing.T) {
	now := pointAt(t, 13.405, 52.525)
	now.Previous = &geometry.Feature{BBox: now.BBox, HasBBox: true, Lon: now.Lon, Lat: now.Lat, HasPoint: true}
	if body := string(fill(t, newRoute(t, featureOutbox, "geo.{h3}"), move(), now).Body); strings.Contains(body, "previous") {
		t.Error(body)
	}
}
