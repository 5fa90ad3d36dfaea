package router

import (
	"encoding/binary"
	"path/filepath"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// The cell of Paris.
const parisCell, parisH3 = "881fb46625fffff", "15.6.6.4.3.1.4.2.2"

// pointAt returns the geometry of a feature at a place.
func pointAt(t testing.TB, lon, lat float64) *geometry.Feature {
	t.Helper()
	ewkb, err := binary.Append([]byte{1, 1, 0, 0, 0}, binary.LittleEndian, [2]float64{lon, lat})
	if err != nil {
		t.Fatal(err)
	}
	g := &geometry.Feature{Version: []byte("12"), Valid: true, HasValid: true, SourceSRID: 4326}
	if err := geometry.Encode(g, ewkb, geometry.Options{}); err != nil {
		t.Fatal(err)
	}
	return g
}

// fromBerlin returns now as the geometry of a feature that was in Berlin before.
func fromBerlin(t testing.TB, now *geometry.Feature) *geometry.Feature {
	t.Helper()
	now.Previous = berlin(t)
	return now
}

func TestMessageOfAMovedFeatureHasBothPlaces(t *testing.T) {
	r, err := New(Config{Source: "app", Table: featureOutbox, Subject: "geo.{h3}", H3Resolution: 8, Tiles: Tiles{Zooms: []int{14}, Max: 64}})
	if err != nil {
		t.Fatal(err)
	}
	checkGolden(t, filepath.Join("testdata", "feature-moved.golden"), dump(fill(t, r, move(), fromBerlin(t, pointAt(t, 2.35, 48.85)))))
	gone := fromBerlin(t, &geometry.Feature{Status: geometry.StatusMissing})
	checkGolden(t, filepath.Join("testdata", "feature-retired.golden"), dump(fill(t, r, move(), gone)))
	placed := pointAt(t, 2.35, 48.85)
	placed.Previous = &geometry.Feature{Status: geometry.StatusNull}
	if body := string(fill(t, r, move(), placed).Body); !strings.Contains(body, `"previous":{"routing_key":null,"geometry":null},"tiles":[[14,8298,5637]]}`) {
		t.Errorf("from nowhere: %s", body)
	}
}

func TestPreviousGeometryDeterminesThePreviousSubject(t *testing.T) {
	paris := pointAt(t, 2.35, 48.85)
	gone := &geometry.Feature{Status: geometry.StatusMissing}
	nearby := pointAt(t, 13.4051, 52.525)
	for name, c := range map[string]struct {
		subject, key, before string
		now                  *geometry.Feature
		subjectNow, left     string
		previous             string // routing key
	}{
		"moved":                                      {"geo.{h3}", "", "", paris, "geo." + parisH3, "geo." + berlinH3, berlinCell},
		"moved, key in the subject":                  {"geo.{routing_key}", "", "", paris, "geo." + parisCell, "geo." + berlinCell, berlinCell},
		"moved within the cell":                      {"geo.{h3}", "", "", nearby, "geo." + berlinH3, "", berlinCell},
		"previous cell in the row":                   {"geo.{h3}", "", nearbyCell, paris, "geo." + parisH3, "geo." + nearbyH3, nearbyCell},
		"names as keys":                              {"geo.{routing_key}.{h3}", "north", "south", paris, "geo.north." + parisH3, "geo.south." + berlinH3, "south"},
		"the same name as key":                       {"geo.{routing_key}.{h3}", "north", "", paris, "geo.north." + parisH3, "geo.north." + berlinH3, berlinCell},
		"subject without a cell":                     {"geo.{routing_key}", "north", "", paris, "geo.north", "", berlinCell},
		"finer cell as key":                          {"geo.{routing_key}", "8a1fb4662497fff", "", paris, "geo.8a1fb4662497fff", "geo.8a1f1d48918ffff", "8a1f1d48918ffff"},
		"moved within the cell, another cell as key": {"geo.{h3}", nearbyCell, "", nearby, "geo." + nearbyH3, "", nearbyCell},
		"deleted":                                    {"geo.{h3}", "", "", gone, "geo." + berlinH3, "", berlinCell},
		"deleted, with a name":                       {"geo.{routing_key}.{h3}", "north", "", gone, "geo.north." + berlinH3, "", berlinCell},
		"deleted, by the row's cell":                 {"geo.{h3}", nearbyCell, "", gone, "geo." + nearbyH3, "", nearbyCell},
		"geometry is null now":                       {"geo.{h3}", "", "", &geometry.Feature{Status: geometry.StatusNull}, "geo." + berlinH3, "", berlinCell},
	} {
		t.Run(name, func(t *testing.T) {
			ev := move()
			ev.RoutingKey, ev.PreviousKey = []byte(c.key), []byte(c.before)
			r := newRoute(t, featureOutbox, c.subject)
			g := *c.now
			now, left := fill(t, r, ev, fromBerlin(t, &g)), event.Message{}
			moved, err := r.Left(&left, now, ev, &g)
			if err != nil || moved != (c.left != "") || now.Subject != c.subjectNow || left.Subject != c.left {
				t.Errorf("subject %s, previous subject %q, %v", now.Subject, left.Subject, err)
			}
			if want := `"previous":{"routing_key":"` + c.previous + `","bbox":[13.405,52.525,13.405,52.525],`; !strings.Contains(string(now.Body), want) {
				t.Errorf("want %s in %s", want, now.Body)
			}
			// Without the previous geometry, the row's previous key yields the same subjects, unless the key is a name.
			ev.PreviousKey, g.Previous = r.PreviousKey(ev), nil
			again, leftAgain := fill(t, r, ev, &g), event.Message{}
			if _, err := r.Left(&leftAgain, again, ev, &g); err != nil {
				t.Fatal(err)
			}
			if c.key != "north" && (again.Subject != now.Subject || leftAgain.Subject != left.Subject) {
				t.Errorf("with the previous key %s: subject %s, previous subject %q", ev.PreviousKey, again.Subject, leftAgain.Subject)
			}
		})
	}
}

func TestWhenAPlaceIsAddressable(t *testing.T) {
	key := []byte("north")
	for _, c := range []struct {
		name         string
		place        place
		usesH3, want bool
	}{
		{name: "an unknown place has no subject"},
		{name: "a key is enough for a subject without cells", place: place{key: key}, want: true},
		{name: "a key is not enough for a subject with cells", place: place{key: key}, usesH3: true},
		{name: "a key and a cell are enough for a subject with cells", place: place{key: key, cell: 1}, usesH3: true, want: true},
		{name: "a cell is not enough without a key", place: place{cell: 1}, usesH3: true},
		{name: "a row that may have been anywhere needs no key", place: place{cell: everywhere}, usesH3: true, want: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := c.place.isAddressable(c.usesH3); got != c.want {
				t.Errorf("got %t, want %t", got, c.want)
			}
		})
	}
}
