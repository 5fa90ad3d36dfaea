package geometry

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/twpayne/go-geom"
)

func TestGeometriesAreCutAtTheAntimeridian(t *testing.T) {
	for _, c := range []struct {
		name, wkt, want string
		box             [4]float64
	}{
		{
			"line", "LINESTRING Z(170 0 10,-170 20 30)",
			`{"type":"MultiLineString","coordinates":[[[170,0,10],[180,10,20]],[[-180,10,20],[-170,20,30]]]}`,
			[4]float64{170, 0, -170, 20},
		},
		{
			"line beyond 180", "LINESTRING(179 0,181 0,182 1)",
			`{"type":"MultiLineString","coordinates":[[[179,0],[180,0]],[[-180,0],[-179,0],[-178,1]]]}`,
			[4]float64{179, 0, -178, 1},
		},
		{
			"line along the antimeridian", "LINESTRING(179 0,180 1,180 2,-179 3)",
			`{"type":"MultiLineString","coordinates":[[[179,0],[180,1],[180,2]],[[-180,2],[-179,3]]]}`,
			[4]float64{179, 0, -179, 3},
		},
		{
			"line that ends at -180 instead of 180", "LINESTRING(179 0,-180 1)",
			`{"type":"LineString","coordinates":[[179,0],[180,1]]}`,
			[4]float64{179, 0, 180, 1},
		},
		{
			"one of two lines crosses", "MULTILINESTRING((178 5,179 5),(179 0,-179 0))",
			`{"type":"MultiLineString","coordinates":[[[178,5],[179,5]],[[179,0],[180,0]],[[-180,0],[-179,0]]]}`,
			[4]float64{178, 0, -179, 5},
		},
		{
			"vertex on the antimeridian", "POLYGON((179 0,180 0,-179 0,-179 2,179 2,179 0))",
			`{"type":"MultiPolygon","coordinates":[[[[-179,2],[-180,2],[-180,0],[-179,0],[-179,2]]],[[[179,0],[180,0],[180,2],[179,2],[179,0]]]]}`,
			[4]float64{179, 0, -179, 2},
		},
		{
			"a hole across the antimeridian, and one on each side",
			"POLYGON((170 0,190 0,190 30,170 30,170 0),(179 1,179 2,181 2,181 1,179 1),(171 5,171 6,172 6,171 5),(-172 5,-172 6,-171 6,-172 5))",
			`{"type":"MultiPolygon","coordinates":[[[[-170,30],[-180,30],[-180,2],[-179,2],[-179,1],[-180,1],[-180,0],[-170,0],[-170,30]],` +
				`[[-172,5],[-172,6],[-171,6],[-172,5]]],` +
				`[[[170,0],[180,0],[180,1],[179,1],[179,2],[180,2],[180,30],[170,30],[170,0]],[[171,5],[171,6],[172,6],[171,5]]]]}`,
			[4]float64{170, 0, -170, 30},
		},
		{
			"hole in the second of two arms", "POLYGON((170 0,190 0,190 10,189 10,189 1,175 1,175 3,185 3,185 8,175 8,175 12,170 12,170 0),(181 4,181 5,182 5,181 4))",
			`{"type":"MultiPolygon","coordinates":[[[[-171,1],[-180,1],[-180,0],[-170,0],[-170,10],[-171,10],[-171,1]]],` +
				`[[[175,3],[180,3],[180,8],[175,8],[175,12],[170,12],[170,0],[180,0],[180,1],[175,1],[175,3]]],` +
				`[[[-175,8],[-180,8],[-180,3],[-175,3],[-175,8]],[[-179,4],[-179,5],[-178,5],[-179,4]]]]}`,
			[4]float64{170, 0, -170, 12},
		},
		{
			"hole around the north pole", "POLYGON((-180 -90,180 -90,180 90,-180 90,-180 -90),(0 60,120 60,-120 60,0 60))",
			`{"type":"Polygon","coordinates":[[[-180,-90],[180,-90],[180,60],[120,60],[0,60],[-120,60],[-180,60],[-180,-90]]]}`,
			[4]float64{-180, -90, 180, 60},
		},
		{
			"hole around the south pole", "POLYGON((-180 -90,180 -90,180 90,-180 90,-180 -90),(0 -60,120 -60,-120 -60,0 -60))",
			`{"type":"Polygon","coordinates":[[[180,90],[-180,90],[-180,-60],[-120,-60],[0,-60],[120,-60],[180,-60],[180,90]]]}`,
			[4]float64{-180, -60, 180, 90},
		},
		{
			"the whole world with a hole across the antimeridian", "POLYGON((-180 -90,180 -90,180 90,-180 90,-180 -90),(179 1,179 2,-179 2,-179 1,179 1))",
			`{"type":"Polygon","coordinates":[[[-180,-90],[180,-90],[180,1],[179,1],[179,2],[180,2],[180,90],[-180,90],[-180,2],[-179,2],[-179,1],[-180,1],[-180,-90]]]}`,
			[4]float64{-180, -90, 180, 90},
		},
		{
			"the whole world with longitudes 0 to 360", "POLYGON((0 -90,360 -90,360 90,0 90,0 -90))",
			`{"type":"MultiPolygon","coordinates":[[[[0,90],[-180,90],[-180,-90],[0,-90],[0,90]]],[[[0,-90],[180,-90],[180,90],[0,90],[0,-90]]]]}`,
			[4]float64{-180, -90, 180, 90},
		},
		{
			"across Greenwich with longitudes 0 to 360", "POLYGON((350 0,10 0,10 5,350 5,350 0))",
			`{"type":"Polygon","coordinates":[[[-10,0],[10,0],[10,5],[-10,5],[-10,0]]]}`,
			[4]float64{-10, 0, 10, 5},
		},
		{
			"islands on both sides", "MULTIPOINT(179 -17,-179 -16)",
			`{"type":"MultiPoint","coordinates":[[179,-17],[-179,-16]]}`,
			[4]float64{179, -17, -179, -16},
		},
		{
			"points around the world", "MULTIPOINT(-118 34,0 51,151 -34)",
			`{"type":"MultiPoint","coordinates":[[-118,34],[0,51],[151,-34]]}`,
			[4]float64{-118, -34, 151, 51},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			f := encodeWKT(t, c.wkt, Options{})
			if f.Status != StatusOK || string(f.JSON) != c.want {
				t.Errorf("status %q\n got %s\nwant %s", f.Status, f.JSON, c.want)
			}
			if f.BBox != c.box {
				t.Errorf("box %v, want %v", f.BBox, c.box)
			}
			checkStrict(t, f)
		})
	}
}

func TestGeometriesThatEndAtTheAntimeridianAreNotCut(t *testing.T) {
	for _, s := range []string{
		"POLYGON((-180 -90,180 -90,180 90,-180 90,-180 -90))",
		"POLYGON((-180 -60,170 -60,170 80,-180 80,-180 -60))",
		"POLYGON((170 0,180 0,180 9,170 9,170 0))",
		"POLYGON((-135 -77,-180 -77,-180 -90,180 -90,180 -77,135 -77,0 -70,-135 -77))",
		"LINESTRING(-180 3,0 3,180 3)",
	} {
		f := encodeWKT(t, s, Options{})
		if f.Status != StatusOK || f.shape.typ >= typeMultiPoint || f.BBox[0] > f.BBox[2] {
			t.Errorf("%s: status %q, %s", s, f.Status, f.JSON)
		}
	}
}

func TestCentroidIsCorrectAcrossTheAntimeridian(t *testing.T) {
	for _, c := range []struct {
		wkt string
		lon float64
	}{
		{"MULTIPOINT(178 -17,-179 -17)", 179.5},
		{"MULTIPOINT(179 -17,-178 -17)", -179.5},
		{"POLYGON((170 0,-160 0,-160 10,170 10,170 0))", -175},
	} {
		if f := encodeWKT(t, c.wkt, Options{Point: Centroid}); math.Abs(f.Lon-c.lon) > 1e-9 {
			t.Errorf("%s: centroid %v %v", c.wkt, f.Lon, f.Lat)
		}
	}
}

// TestCutPolygonCoversTheSameArea compares random positions. The original's longitudes are beyond 180 degrees in some cases and normalized in others.
func TestCutPolygonCoversTheSameArea(t *testing.T) {
	random := rand.New(rand.NewPCG(5, 6))
	for i := range 500 {
		lon, polar := 150+60*random.Float64(), i%4 == 0
		g, hole := star(random, lon, 0, 70, 40), star(random, lon, 0, 25, 10)
		if polar {
			g, hole = iceCap(random, lon), star(random, lon, -85, 25, 4)
		}
		n := len(g)
		written := slices.Concat(g, hole)
		for j := 0; i%2 == 0 && j < len(written); j += 2 { // normalized, as PostGIS returns them after a transformation
			written[j] = math.Remainder(written[j], 360)
		}
		written[n-2], written[len(written)-2] = written[0], written[n] // so that the rings are closed exactly
		var f Feature
		ewkb := marshal(t, geom.NewPolygonFlat(geom.XY, written, []int{n, len(written)}), binary.LittleEndian)
		if err := Encode(&f, ewkb, Options{}); err != nil || f.Status != StatusOK {
			t.Fatalf("%v: status %q, error %v", written, f.Status, err)
		}
		checkStrict(t, &f)
		for range 200 {
			x, y := random.Float64()*360-180, random.Float64()*180-90
			want := covers(g, x, y) != covers(hole, x, y)
			if got := inside(&f.shape, x, y); got != want {
				t.Fatalf("%v %v: inside %v, want %v\n%v\n%s", x, y, got, want, written, f.JSON)
			}
		}
	}
}

// star returns a ring around a position, with a random radius at each vertex, clockwise half of the time.
func star(random *rand.Rand, lon, lat, width, height float64) []float64 {
	n := 5 + random.IntN(20)
	ring := make([]float64, 0, 2*n+2)
	direction := float64(1 - 2*random.IntN(2))
	for i := range n {
		r, a := 0.4+0.6*random.Float64(), direction*2*math.Pi*float64(i)/float64(n)
		ring = append(ring, lon+width*r*math.Cos(a), lat+height*r*math.Sin(a))
	}
	return append(ring, ring[0], ring[1])
}

// iceCap returns a ring around the south pole.
func iceCap(random *rand.Rand, lon float64) []float64 {
	n := 5 + random.IntN(20)
	var ring []float64
	for i := range n {
		ring = append(ring, lon+360*float64(i)/float64(n), -40-30*random.Float64())
	}
	return append(ring, lon+360, ring[1])
}

// covers reports whether a position lies south of an odd number of a ring's edges. The ring's longitudes are not normalised, so
// this also works for a ring around the south pole.
func covers(ring []float64, x, y float64) bool {
	in := false
	for i := 2; i < len(ring); i += 2 {
		ax, ay, bx, by := ring[i-2], ring[i-1], ring[i], ring[i+1]
		for m := x - 360; m < x+1000; m += 360 {
			if (ax <= m) != (bx <= m) && ay+(m-ax)/(bx-ax)*(by-ay) > y {
				in = !in
			}
		}
	}
	return in
}

// inside reports whether a position lies in the published shape.
func inside(s *shape, x, y float64) bool {
	in := false
	for i := range s.lines {
		in = in != covers(s.line(i), x, y)
	}
	return in
}

// TestAnyRingsBecomeStrictGeoJSON builds random rings, valid or not, from coordinates at and near the limits.
func TestAnyRingsBecomeStrictGeoJSON(t *testing.T) {
	random := rand.New(rand.NewPCG(7, 8))
	lons := []float64{-540, -360, -181, -180, -180 - 1e-10, -180 + 1e-10, -179.5, -90, 0, 1e-8, 90, 179, 180, 180 + 1e-10, 180 - 2e-9, 181, 270, 360, 540}
	lats := []float64{-90, -90 - 1e-10, -45, 0, 1e-8, 3e-8, 10, 80, 90}
	for range 1_500 {
		layout := []geom.Layout{geom.XY, geom.XYZ}[random.IntN(2)]
		var flat []float64
		var ends []int
		for range 1 + random.IntN(3) {
			first := len(flat)
			for range 3 + random.IntN(6) {
				p := []float64{lons[random.IntN(len(lons))], lats[random.IntN(len(lats))], 7}
				flat = append(flat, p[:layout.Stride()]...)
			}
			flat = append(flat, flat[first:first+layout.Stride()]...)
			ends = append(ends, len(flat))
		}
		for _, g := range []geom.T{
			geom.NewPolygonFlat(layout, flat, ends),
			geom.NewMultiLineStringFlat(layout, flat, ends),
			geom.NewMultiPointFlat(layout, flat),
		} {
			var f Feature
			if err := Encode(&f, marshal(t, g, binary.LittleEndian), Options{Point: PointMode(random.IntN(2))}); err != nil || f.Status != StatusOK {
				t.Fatalf("%T %v %v: status %q, error %v", g, ends, flat, f.Status, err)
			}
			checkStrict(t, &f)
			if !f.HasPoint || !(math.Abs(f.Lon) <= 180 && math.Abs(f.Lat) <= 90) {
				t.Fatalf("%T %v: point %v %v", g, flat, f.Lon, f.Lat)
			}
		}
	}
}
