package lookup_test

import (
	"math"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
)

// wantGreatCircles checks a row's GeoJSON, box and validity with PostGIS. The positions of the stored edges must be near the published shape,
// and for a line also the other way round.
func (f *fixture) wantGreatCircles(t *testing.T, column string, r *lookup.Row) {
	t.Helper()
	query := `SELECT (SELECT max(ST_Distance(p.geom::geography, ST_Segmentize(edges, 0.1)::geography, false)) FROM ST_DumpPoints(ST_Segmentize(stored, 500e3)::geometry) AS p),
			CASE WHEN ST_Dimension(got) = 1 THEN (SELECT max(ST_Distance(p.geom::geography, stored, false)) FROM ST_DumpPoints(ST_Segmentize(got, 0.3)) AS p) ELSE 0 END,
			ST_IsValid(got), ST_YMin(got), ST_YMax(got)
		FROM (SELECT ` + column + `::geography AS stored, ST_GeomFromGeoJSON($2::text) AS got FROM features WHERE id::text = $1) AS pair,
			LATERAL (SELECT CASE WHEN ST_Dimension(got) = 2 THEN ST_Boundary(got) ELSE got END) AS outline (edges)`
	var away, beside, south, north float64
	var valid bool
	g := r.Feature
	if err := f.conn.QueryRow(t.Context(), query, string(r.ID), string(g.JSON)).Scan(&away, &beside, &valid, &south, &north); err != nil {
		t.Fatalf("%s: %v", g.Status, err)
	}
	if max(away, beside) > 200 || !g.HasValid || g.Valid != valid || math.Abs(g.BBox[1]-south)+math.Abs(g.BBox[3]-north) > 1e-6 {
		t.Errorf("feature %s: %.0f and %.0f m from the great circles; valid %v, and %v as published; bbox %v", r.ID, away, beside, g.Valid, valid, g.BBox)
	}
}

func TestEdgesOfAGeographyAreGreatCircles(t *testing.T) {
	f := newFixture(t, "id int PRIMARY KEY, version int, flat geometry")
	f.exec("CREATE DOMAIN place AS geography; ALTER TABLE features ADD geom place")
	flat := f.table
	flat.Geom = "flat"
	for shape, bent := range map[string]bool{
		"LINESTRING(139.7 35.5, -122.4 37.6)":                                true,
		"LINESTRING Z(-30 -40 0, 30 40 100)":                                 true,
		"LINESTRING(10 80, -170.001 80)":                                     true,
		"POLYGON((174 40, 161 38, 157 28, 166 20, 179 21, -172 31, 174 40))": true,
		"POLYGON((0 70, 120 70, -120 70, 0 70))":                             true,
		"POLYGON((-60 50, 60 50, 0 60, -60 50), (-1 62, 1 62, 0 63, -1 62))": true,
		"POLYGON((179.8 0, -179.9 0.1, 179.8 0.2, 179.7 0.1, 179.8 0))":      false,
		"POLYGON((13.40 52.52, 13.50 52.52, 13.50 52.62, 13.40 52.52))":      false,
		"MULTILINESTRING((13.4 -60, 13.4 60), (13.40 52.52, 13.50 52.62))":   false,
	} {
		f.exec("TRUNCATE features; INSERT INTO features VALUES (1, 1, 'SRID=4326;" + shape + "', '" + shape + "')")
		looked, straight := f.row("1", "1"), f.row("1", "1")
		straight.Table = &flat
		given := f.withGeometry(looked)
		f.batch(looked, given, straight)

		g, want := looked.Feature, straight.Feature
		t.Run(shape, func(t *testing.T) { f.wantGreatCircles(t, "geom", looked) })
		if g.Lon != want.Lon || g.Lat != want.Lat || (string(g.JSON) != string(want.JSON)) != bent {
			t.Errorf("%s:\n as a geography %.300s, at %v %v\n as a geometry  %.300s, at %v %v", shape, g.JSON, g.Lon, g.Lat, want.JSON, want.Lon, want.Lat)
		}
		if formatFeature(given.Feature) != formatFeature(g) {
			t.Errorf("%s differs when it comes from the WAL", shape)
		}
	}
}

func TestGeographyWithTooManyLongEdgesKeepsItsPlace(t *testing.T) {
	f := newFixture(t, "id int PRIMARY KEY, version int, geom geography")
	f.exec(`INSERT INTO features SELECT 1, 1, ST_MakeLine(ST_Point(n % 2 * 170, 40, 4326) ORDER BY n) FROM generate_series(1, 5000) AS n`)
	r := f.row("1", "1")
	f.batch(r)
	if g := r.Feature; g.Status != "omitted_too_large" || !g.HasPoint || !g.HasBBox {
		t.Errorf("%.300s", formatFeature(g))
	}
}
