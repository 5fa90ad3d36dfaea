package inflight

import (
	"encoding/hex"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

func TestPreviousPlaceHasThePointOfEachMode(t *testing.T) {
	for _, c := range []struct {
		text           string
		surface, other float64 // x for each mode; 0: invalid
		shape          string
	}{
		{"{4326,1,2,0,0,9,9}", 1, 1, ""},
		{"{4326,1,2,0,0,9,9,3,4}", 1, 3, ""},
		{"{4326,1,2,0,0,9,9,3,400}", 1, 1, ""},
		{"{0,1,2,0,0,9,9,3,400,7,1,2.80375465082880e+14}", 1, 3, "000000000001ff"},
		{"{0,1,2,0,0,9,9,3,4,13,1,2}", 1, 3, ""},
		{"{4326,1,2,0,0,9,9,3}", 0, 0, ""},
		{"{4326,1,2,0,0,9,9,3,NULL}", 0, 0, ""},
	} {
		for mode, want := range map[geometry.PointMode]float64{geometry.Surface: c.surface, geometry.Centroid: c.other} {
			if place, shape, ok := parsePrevious([]byte(c.text), mode); place.X != want || ok != (want != 0) || string(shape) != c.shape {
				t.Errorf("%s, mode %d: %+v, %s, %t", c.text, mode, place, shape, ok)
			}
		}
	}
}

func FuzzParsePrevious(f *testing.F) {
	f.Add([]byte("{0,1,2,0,0,9,9,3,4,7,1,2}"))
	f.Add([]byte(",,,,,,,"))
	f.Fuzz(func(t *testing.T, text []byte) {
		_, shape, ok := parsePrevious(text, geometry.Centroid)
		if _, err := hex.DecodeString(string(shape)); err != nil || !ok && shape != nil {
			t.Errorf("shape %q, %t", shape, ok)
		}
	})
}
