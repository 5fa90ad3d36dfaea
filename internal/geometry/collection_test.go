package geometry

import (
	"errors"
	"runtime"
	"strings"
	"testing"
)

func TestCollectionsAndSurfacesAreFlattened(t *testing.T) {
	const (
		header    = "01070000000200000001070000000100000001" // a collection of two, the first a collection of one:
		point     = "01000000000000000000f03f0000000000000040"
		triangle  = "0111000000010000000400000000000000000000000000000000000000000000000000f03f0000000000000000" + "000000000000f03f000000000000f03f00000000000000000000000000000000"
		published = `[[0,0],[1,0],[1,1],[0,0]]`
	)
	for _, c := range []struct{ name, ewkb, want string }{
		{"triangle", triangle, `{"type":"Polygon","coordinates":[` + published + `]}`},
		{"TIN", "011000000002000000" + triangle + triangle, `{"type":"MultiPolygon","coordinates":[[` + published + `],[` + published + `]]}`},
		{
			"TIN beside a nested point", header + point + "011000000001000000" + triangle,
			`{"type":"GeometryCollection","geometries":[{"type":"Point","coordinates":[1,2]},{"type":"Polygon","coordinates":[` + published + `]}]}`,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var f Feature
			if err := Encode(&f, unhex(t, c.ewkb), Options{}); err != nil || f.Status != StatusOK || string(f.JSON) != c.want {
				t.Errorf("status %q, error %v\n got %s\nwant %s", f.Status, err, f.JSON, c.want)
			}
		})
	}
	for _, c := range []struct{ wkt, want string }{
		{"GEOMETRYCOLLECTION(POINT(1 2))", `{"type":"MultiPoint","coordinates":[[1,2]]}`},
		{
			"GEOMETRYCOLLECTION(LINESTRING(1 2,3 4),GEOMETRYCOLLECTION(MULTILINESTRING((5 6,7 8),(7 8,9 9)),LINESTRING EMPTY))",
			`{"type":"MultiLineString","coordinates":[[[1,2],[3,4]],[[5,6],[7,8]],[[7,8],[9,9]]]}`,
		},
		{
			"GEOMETRYCOLLECTION(MULTIPOINT(1 2,EMPTY,3 4),POINT EMPTY,LINESTRING(179 1,-179 3))",
			`{"type":"GeometryCollection","geometries":[{"type":"Point","coordinates":[1,2]},{"type":"Point","coordinates":[3,4]},` +
				`{"type":"LineString","coordinates":[[179,1],[180,2]]},{"type":"LineString","coordinates":[[-180,2],[-179,3]]}]}`,
		},
	} {
		if f := encodeWKT(t, c.wkt, Options{}); f.Status != StatusOK || string(f.JSON) != c.want {
			t.Errorf("%s: status %q\n got %s\nwant %s", c.wkt, f.Status, f.JSON, c.want)
		}
	}
}

func TestCollectionIsRoutedByItsPartsOfHighestDimension(t *testing.T) {
	for _, c := range []struct {
		wkt      string
		lon, lat float64
	}{
		{"GEOMETRYCOLLECTION(POINT(50 50),LINESTRING(0 0,1 1,2 0),POINT(1 0))", 1, 1},
		{"GEOMETRYCOLLECTION(LINESTRING(40 40,50 50,60 60),POLYGON((0 0,2 0,2 2,0 2,0 0)),POINT(1 0))", 1, 1},
	} {
		if f := encodeWKT(t, c.wkt, Options{}); f.Lon != c.lon || f.Lat != c.lat {
			t.Errorf("%s: point %v %v", c.wkt, f.Lon, f.Lat)
		}
	}
}

// TestMalformedInputAllocatesLittleMemory has inputs whose headers claim far more elements than follow. Memory use must depend on the length of the
// input, not on these counts.
func TestMalformedInputAllocatesLittleMemory(t *testing.T) {
	nested := strings.Repeat("0107000000ffffff00", 8)
	for _, s := range []string{
		"0107000000ffffffff" + strings.Repeat("00", 68),
		"010f000000ffffffff" + strings.Repeat("00", 68),
		"010300000008000000" + strings.Repeat("ffffff0f", 17),
		nested + "0102000000",
		strings.Repeat("010700000001000000", 100_000), // nested as deep as the input is long
	} {
		ewkb := unhex(t, s)
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		var f Feature
		if err := Encode(&f, ewkb, Options{}); !errors.Is(err, ErrMalformed) {
			t.Errorf("%.40s: error %v", s, err)
		}
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; allocated > 64<<10 {
			t.Errorf("%.40s: for %d bytes of input, %d bytes were allocated", s, len(ewkb), allocated)
		}
	}
}
