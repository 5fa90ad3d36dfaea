package lookup_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

func TestUnknownHeightCostsOnlyTheHeights(t *testing.T) {
	f := newFixture(t, "id int PRIMARY KEY, version int, geom geometry")
	small := f.table
	small.MaxBytes = 60
	for _, shape := range []string{
		"'SRID=4326;POINT Z(8.5 47.3 @)'",
		"'SRID=4326;LINESTRING Z(179 47 1, -179 48 @)'",
		"'SRID=25832;POINT Z(500000 5200000 @)'",
		"'SRID=31467;LINESTRING Z(3500000 5200000 1, 3500100 5200000 @, 3500200 5200100 3)'",
		"'SRID=31467;MULTIPOLYGON Z(((3500000 5200000 1, 3500100 5200000 @, 3500200 5200100 3, 3500000 5200000 1)))'",
	} {
		for _, height := range []string{"NaN", "1e999"} {
			f.exec("TRUNCATE features")
			f.exec("INSERT INTO features VALUES (1, 1, " + strings.Replace(shape, "@", height, 1) + "); INSERT INTO features SELECT 2, 1, ST_Force2D(geom) FROM features")
			for _, table := range []*lookup.Table{&f.table, &small} {
				unknown, flat := f.row("1", "1"), f.row("2", "1")
				unknown.Table, flat.Table = table, table
				given := f.withGeometry(unknown)
				f.batch(unknown, flat, given)
				want := formatFeature(flat.Feature)
				if got := formatFeature(unknown.Feature); !flat.Feature.HasPoint || table == &f.table && got != want || !samePlace(unknown.Feature, flat.Feature) {
					t.Errorf("%s with %s:\n got %s\nwant %s", shape, height, got, want)
				}
				if got, want := formatFeature(given.Feature), formatFeature(unknown.Feature); got != want {
					t.Errorf("%s with %s, from the WAL:\n got %s\nwant %s", shape, height, got, want)
				}
			}
		}
	}

	f.exec("TRUNCATE features; INSERT INTO features VALUES (1, 1, 'SRID=25832;POINT ZM(500000 0 7 NaN)')")
	measured := f.row("1", "1")
	f.batch(measured)
	wantJSON(t, measured.Feature, `{"type":"Point","coordinates":[9,0,7]}`)
}

func samePlace(a, b *geometry.Feature) bool { return a.HasPoint == b.HasPoint && a.BBox == b.BBox }
