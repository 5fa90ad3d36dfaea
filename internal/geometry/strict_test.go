package geometry

import (
	"bytes"
	"encoding/json"
	"math"
	"testing"
)

// object is a GeoJSON geometry. readStrictly rejects any other member.
type object struct {
	Type        string          `json:"type"`
	Coordinates json.RawMessage `json:"coordinates"`
	Geometries  []object        `json:"geometries"`
}

// checkStrict checks published GeoJSON against RFC 7946: positions on Earth and within the bounding box, closed rings, exteriors
// counter-clockwise and holes clockwise.
func checkStrict(t testing.TB, f *Feature) {
	t.Helper()
	var o object
	readStrictly(t, f.JSON, &o)
	if b := f.BBox; b[0] < -180 || b[1] < -90 || b[2] > 180 || b[3] > 90 || b[1] > b[3] {
		t.Fatalf("box %v", b)
	}
	if o.Type != "GeometryCollection" {
		o.Geometries = []object{o}
	}
	for _, g := range o.Geometries {
		checkObject(t, f, g)
	}
}

func readStrictly(t testing.TB, raw []byte, into any) {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil || d.More() {
		t.Fatalf("not strict JSON: %v: %s", err, raw)
	}
}

func checkObject(t testing.TB, f *Feature, g object) {
	t.Helper()
	// Every type is read into the same structure: polygons of rings of positions.
	var polygons [][][][]float64
	switch g.Type {
	case "Point":
		polygons = [][][][]float64{{{nil}}}
		readStrictly(t, g.Coordinates, &polygons[0][0][0])
	case "MultiPoint", "LineString":
		polygons = [][][][]float64{{nil}}
		readStrictly(t, g.Coordinates, &polygons[0][0])
	case "MultiLineString", "Polygon":
		polygons = [][][][]float64{nil}
		readStrictly(t, g.Coordinates, &polygons[0])
	case "MultiPolygon":
		readStrictly(t, g.Coordinates, &polygons)
	default:
		t.Fatalf("type %q", g.Type)
	}
	for _, polygon := range polygons {
		for i, ring := range polygon {
			checkPositions(t, f, ring)
			if g.Type == "Polygon" || g.Type == "MultiPolygon" {
				checkRing(t, f, ring, i == 0)
			} else if len(ring) < 2 && g.Type != "Point" && g.Type != "MultiPoint" {
				t.Fatalf("a line of %v", ring)
			}
		}
	}
}

func checkPositions(t testing.TB, f *Feature, line [][]float64) {
	t.Helper()
	for _, p := range line {
		if len(p) < 2 || len(p) > 3 || math.Abs(p[0]) > 180 || math.Abs(p[1]) > 90 || !inBox(f.BBox, p[0], p[1]) {
			t.Fatalf("position %v, box %v: %s", p, f.BBox, f.JSON)
		}
	}
}

func inBox(box [4]float64, lon, lat float64) bool {
	const rounding = 1e-7
	west, east := lon >= box[0]-rounding, lon <= box[2]+rounding
	if box[0] > box[2] {
		west = west || east
		east = west
	}
	return west && east && lat >= box[1]-rounding && lat <= box[3]+rounding
}

func checkRing(t testing.TB, f *Feature, ring [][]float64, exterior bool) {
	t.Helper()
	last := len(ring) - 1
	if last < 3 || ring[0][0] != ring[last][0] || ring[0][1] != ring[last][1] {
		t.Fatalf("ring %v is not closed", ring)
	}
	var area, terms float64
	for i := 1; i < last; i++ {
		a := (ring[i][0] - ring[0][0]) * (ring[i+1][1] - ring[0][1])
		b := (ring[i+1][0] - ring[0][0]) * (ring[i][1] - ring[0][1])
		area, terms = area+a-b, terms+math.Abs(a)+math.Abs(b)
	}
	if math.Abs(area) > 1e-12*terms && area > 0 != exterior {
		t.Fatalf("ring of area %v, exterior %v: %s", area, exterior, f.JSON)
	}
}
