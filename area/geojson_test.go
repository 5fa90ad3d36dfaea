package area_test

import (
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/uber/h3-go/v4"

	"github.com/tidegate-cdc/tidegate/area"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestFiltersMatchGeoJSONAreas(t *testing.T) {
	for _, c := range []struct {
		name, text      string
		inside, outside []h3.LatLng
	}{
		{
			"a polygon with a hole", `{"type":"Polygon","coordinates":[[[13,52],[14,52],[14,53],[13,53],[13,52]],[[13.2,52.2],[13.2,52.8],[13.8,52.8],[13.8,52.2],[13.2,52.2]]]}`,
			[]h3.LatLng{{Lat: 52.1, Lng: 13.5}, {Lat: 52, Lng: 13}, {Lat: 52.8, Lng: 13.5}},
			[]h3.LatLng{{Lat: 52.5, Lng: 13.5}, {Lat: 52.5, Lng: 14.2}, {Lat: 13.5, Lng: 52.1}},
		},
		{
			"a polygon with a bay", `{"type":"Polygon","coordinates":[[[13.3,52.5],[13.5,52.5],[13.5,52.7],[13.3,52.7],[13.3,52.69],[13.49,52.69],[13.49,52.51],[13.3,52.51],[13.3,52.5]]]}`,
			[]h3.LatLng{{Lat: 52.6, Lng: 13.495}, {Lat: 52.695, Lng: 13.31}},
			[]h3.LatLng{{Lat: 52.6, Lng: 13.4}},
		},
		{
			"across the antimeridian", `{"type":"Polygon","coordinates":[[[179,-17],[-179,-17],[-179,-16],[179,-16],[179,-17]]]}`,
			[]h3.LatLng{{Lat: -16.5, Lng: 179.5}, {Lat: -16.5, Lng: -179.5}, {Lat: -16.5, Lng: 180}},
			[]h3.LatLng{{Lat: -16.5, Lng: 0}, {Lat: -16.5, Lng: 178}, {Lat: -16.5, Lng: -178}},
		},
		{
			"with longitudes beyond 180, and a hole with normalized ones", `{"type":"Polygon","coordinates":[[[179,-17],[181,-17],[181,-16],[179,-16],[179,-17]],[[-179.8,-16.8],[-179.8,-16.2],[-179.2,-16.2],[-179.2,-16.8],[-179.8,-16.8]]]}`,
			[]h3.LatLng{{Lat: -16.5, Lng: 179.5}, {Lat: -16.1, Lng: -179.5}},
			[]h3.LatLng{{Lat: -16.5, Lng: -179.5}, {Lat: -16.5, Lng: -178}},
		},
		{
			"cut at the antimeridian", `{"type":"MultiPolygon","coordinates":[[[[180,40],[180,50],[170,50],[170,40],[180,40]]],[[[-170,40],[-170,50],[-180,50],[-180,40],[-170,40]]]]}`,
			[]h3.LatLng{{Lat: 45, Lng: 175}, {Lat: 45, Lng: -175}, {Lat: 45, Lng: 180}},
			[]h3.LatLng{{Lat: 45, Lng: 0}, {Lat: 45, Lng: 165}},
		},
		{
			"around the south pole", `{"type":"Polygon","coordinates":[[[-135,-77],[-45,-77],[45,-77],[135,-77],[-135,-77]]]}`,
			[]h3.LatLng{{Lat: -90}, {Lat: -80, Lng: 180}, {Lat: -78, Lng: 0}, {Lat: -78, Lng: 170}},
			[]h3.LatLng{{Lat: -74, Lng: 0}, {Lat: -74, Lng: 179}, {Lat: 90}},
		},
		{
			"around the north pole", `{"type":"Polygon","coordinates":[[[-135,77],[-45,77],[45,77],[135,77],[-135,77]]]}`,
			[]h3.LatLng{{Lat: 90}, {Lat: 80, Lng: 180}, {Lat: 78, Lng: 0}},
			[]h3.LatLng{{Lat: 74, Lng: 0}, {Lat: 74, Lng: 179}, {Lat: -90}},
		},
		{
			"around the south pole, with corners at the pole", `{"type":"Polygon","coordinates":[[[-180,-90],[180,-90],[180,-77],[-180,-77],[-180,-90]]]}`,
			[]h3.LatLng{{Lat: -90}, {Lat: -80, Lng: 180}, {Lat: -78, Lng: 0}},
			[]h3.LatLng{{Lat: -74, Lng: 0}, {Lat: -74, Lng: 179}},
		},
		{
			"a line and a point, as a map editor saves them",
			`{"type":"FeatureCollection","features":[{"type":"Feature","properties":{},"geometry":{"type":"LineString","coordinates":[[13,52,40],[14,53,41]]}},
			  {"type":"Feature","properties":null,"geometry":{"type":"GeometryCollection","geometries":[{"type":"MultiPoint","coordinates":[[2.35,48.85]]}]}},
			  {"type":"Feature","geometry":null}]}`,
			[]h3.LatLng{{Lat: 52.5, Lng: 13.5}, {Lat: 48.85, Lng: 2.35}},
			[]h3.LatLng{{Lat: 52.2, Lng: 13.8}, {Lat: 48.7, Lng: 2.35}},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, err := area.GeoJSON([]byte(c.text))
			if err != nil {
				t.Fatal(err)
			}
			cover, err := a.Cover(area.Options{Subject: "geo.{h3}", Resolution: 8, Max: testkit.Repeats(300, 1000)})
			if err != nil {
				t.Fatal(err)
			}
			for _, p := range c.inside {
				if !covers(t, cover, p) {
					t.Errorf("no filter matches %v", p)
				}
			}
			for _, p := range c.outside {
				if covers(t, cover, p) {
					t.Errorf("a filter matches %v; the margin is %.0f m", p, cover.Margin)
				}
			}
		})
	}
}

func covers(t *testing.T, c *area.Cover, p h3.LatLng) bool {
	t.Helper()
	subject := subjectOf(t, p, 8)
	for _, f := range c.Filters {
		if matches(f, subject) {
			return true
		}
	}
	return false
}

func TestGeoJSONMayBeginWithAByteOrderMark(t *testing.T) {
	const point = `{"type": "Point", "coordinates": [13.4, 52.5]}`
	want, _ := area.GeoJSON([]byte(point))
	for _, text := range []string{"\ufeff" + point, "\xff\xfe" + strings.Join(strings.Split(point, ""), "\x00") + "\x00"} {
		if got, err := area.GeoJSON([]byte(text)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%q is read as %v (%v), want %v", text, got, err, want)
		}
	}
}

func TestNestingIsLimited(t *testing.T) {
	for depth, refused := range map[int]bool{32: false, 33: true, 4000: true} {
		text := strings.Repeat(`{"type":"GeometryCollection","geometries":[`, depth) + `{"type":"Point","coordinates":[1,2]}` + strings.Repeat("]}", depth)
		if _, err := area.GeoJSON([]byte(text)); (err != nil) != refused || refused && !strings.Contains(err.Error(), "limit of 32") {
			t.Errorf("%d collections: error %v", depth, err)
		}
	}
}

func TestWhatBecomesNoEdgeTakesNoMemory(t *testing.T) {
	for name, text := range map[string]string{
		"members without a type":     `{"type":"FeatureCollection","features":[` + strings.Repeat("{},", 100_000) + `{}]}`,
		"values after the latitude":  `{"type":"Point","coordinates":[` + strings.Repeat("0,", 100_000) + `0]}`,
		"lines without any position": `{"type":"MultiLineString","coordinates":[` + strings.Repeat("[],", 100_000) + `[]]}`,
	} {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, _ = area.GeoJSON([]byte(text))
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > uint64(3*len(text)) {
			t.Errorf("%s: %d bytes allocate %d", name, len(text), allocated)
		}
	}
}

func TestPositionsAndPolygonsAreLimited(t *testing.T) {
	for want, text := range map[string]string{
		"limit of 2000000 positions": `{"type":"LineString","coordinates":[` + strings.Repeat("[0,0],", 2_000_000) + `[0,0]]}`,
		"limit of 500000 geometries": `{"type":"MultiPolygon","coordinates":[` + strings.Repeat("[[[0,0]]],", 500_000) + `[[[0,0]]]]}`,
	} {
		if _, err := area.GeoJSON([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error %v, want %s", err, want)
		}
	}
}

func TestInvalidGeoJSONIsRefused(t *testing.T) {
	for text, want := range map[string]string{
		``:                                      "read GeoJSON: unexpected end of JSON input",
		`{"type":"Circle","coordinates":[1,2]}`: `type "Circle": want a geometry, a Feature or a FeatureCollection`,
		`{"type":"Point"}`:                      "coordinates of a Point: ",
		`{"type":"Polygon","coordinates":[[1,2]]}`:                   "coordinates of a Polygon: ",
		`{"type":"Point","coordinates":[13]}`:                        "want longitude and latitude",
		`{"type":"Point","coordinates":[52.5,113.4]}`:                "113.4 is no latitude",
		`{"type":"Polygon","coordinates":[[[1,2],[3,2],[3,4]]]}`:     "the ring from [1 2] is not closed: its first and last positions differ",
		`{"type":"MultiPoint","coordinates":[[1,2],[3,null]]}`:       "coordinates of a MultiPoint: null is no number",
		`{"type":"Point","coordinates":[]}`:                          "it holds no position",
		`{"type":"FeatureCollection","features":[]}`:                 "it holds no position",
		`{"type":"MultiLineString","coordinates":[[],[[1,2],[3]]]}`:  "want longitude and latitude",
		`{"type":"Feature","geometry":{"type":"Feature"},"x":[1,2]}`: "it holds no position",
	} {
		if _, err := area.GeoJSON([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want %s", text, err, want)
		}
	}
}
