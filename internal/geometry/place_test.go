package geometry

import (
	"testing"
)

func TestPlaceIsParsedFromAPostgreSQLArray(t *testing.T) {
	got, ok := ParsePlace([]byte("{25832,691000.5,5334000,6.9e+05,5333000,692000,5335000}"))
	want := Place{SRID: 25832, X: 691000.5, Y: 5334000, Box: [4]float64{690000, 5333000, 692000, 5335000}}
	if !ok || got != want {
		t.Errorf("%+v, %v", got, ok)
	}
	for _, invalid := range []string{
		"", "{", "}", "{}", "x", "{4326}", "{4326,1,2,1,2,1}", "{4326,1,2,1,2,1,2,3}", "{4326,1,2,1,2,1,2", "4326,1,2,1,2,1,2}", "{4326,1,2,1,2,1,2,}",
		"{4326,NaN,2,1,2,1,2}", "{4326,1,2,1,2,Infinity,2}", "{4326,1,2,-Infinity,2,1,2}", "{4326,1,2,1,NULL,1,2}", "{NULL,1,2,1,2,1,2}", "{4326,1,2,1,2,1e999,2}",
		"{4326.5,1,2,1,2,1,2}", "{-1,1,2,1,2,1,2}", "{1e300,1,2,1,2,1,2}", "{4326,1,2,3,2,1,2}", "{4326,1,2,1,3,1,2}", "{{4326,1,2,1,2,1,2}}", "[0:6]={4326,1,2,1,2,1,2}",
	} {
		if p, ok := ParsePlace([]byte(invalid)); ok {
			t.Errorf("%s: %+v", invalid, p)
		}
	}
}

func TestBoxOfAPlaceIsNormalized(t *testing.T) {
	for name, c := range map[string]struct {
		box, want [4]float64
	}{
		"no change":               {[4]float64{13, 52, 14, 53}, [4]float64{13, 52, 14, 53}},
		"across the antimeridian": {[4]float64{179, -17, 181, -16}, [4]float64{179, -17, -179, -16}},
		"across the antimeridian, written from -181": {[4]float64{-181, -17, -179, -16}, [4]float64{179, -17, -179, -16}},
		"beyond 180 degrees":                         {[4]float64{185, -17, 190, -16}, [4]float64{-175, -17, -170, -16}},
		"parts on both sides":                        {[4]float64{-179, -17, 179, -16}, [4]float64{-180, -17, 180, -16}},
		"beyond 180 degrees by a rounding error":     {[4]float64{179, 89, 180 + 1e-10, 90 + 1e-10}, [4]float64{179, 89, 180, 90}},
	} {
		var f Feature
		if ok := f.Locate(Place{SRID: 4326, X: c.box[0], Y: c.box[1], Box: c.box}); !ok || !f.HasBBox || !f.HasPoint || f.BBox != c.want {
			t.Errorf("%s: %v %+v", name, ok, f.BBox)
		}
	}
	for name, p := range map[string]Place{
		"coordinates in metres":   {X: 691000, Y: 5334000, Box: [4]float64{690000, 5333000, 692000, 5335000}},
		"a point beyond the pole": {X: 1, Y: 91, Box: [4]float64{0, 0, 2, 2}},
		"a box beyond the pole":   {X: 1, Y: 1, Box: [4]float64{0, 0, 2, 91}},
	} {
		f := Feature{HasPoint: true, HasBBox: true}
		if f.Locate(p) || f.HasPoint || f.HasBBox {
			t.Errorf("%s is accepted: %+v", name, f)
		}
	}
}

func FuzzPlace(f *testing.F) {
	f.Add([]byte("{4326,13.405,52.525,13.4,52.52,13.41,52.53}"))
	f.Add([]byte("{0,-181,2,-540,-90,540,90}"))
	f.Fuzz(func(t *testing.T, text []byte) {
		var g Feature
		if p, ok := ParsePlace(text); !ok || !g.Locate(p) {
			return
		}
		if b := g.BBox; !(b[0] >= -180 && b[0] <= 180 && b[1] >= -90 && b[1] <= b[3] && b[2] >= -180 && b[2] <= 180 && b[3] <= 90) {
			t.Errorf("%s has the box %v", text, b)
		}
		if _, ok := Cell(g.Lon, g.Lat, 8); !ok {
			t.Errorf("%s has no cell", text)
		}
	})
}
