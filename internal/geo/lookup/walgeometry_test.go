package lookup_test

import (
	"fmt"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// formatFeature returns everything that is published of a feature, as text.
func formatFeature(g *geometry.Feature) string {
	return fmt.Sprintf("%s %s version %s srid %d bbox %v %v point %v %v %v valid %v %v",
		g.Status, g.JSON, g.Version, g.SourceSRID, g.BBox, g.HasBBox, g.Lon, g.Lat, g.HasPoint, g.Valid, g.HasValid)
}

// withGeometry returns a copy of a row that already has its geometry, in the form in which the WAL contains it.
func (f *fixture) withGeometry(looked *lookup.Row) *lookup.Row {
	f.t.Helper()
	given := *looked
	given.Given, given.Feature = true, &geometry.Feature{}
	var text *string
	if err := f.conn.QueryRow(f.t.Context(), "SELECT "+looked.Table.Geom+"::text FROM features WHERE id::text = $1", string(looked.ID)).Scan(&text); err != nil {
		f.t.Fatal(err)
	}
	if text != nil {
		given.Geometry = []byte(*text)
	}
	return &given
}

func TestWALGeometryYieldsTheSameResultAsALookup(t *testing.T) {
	f := newFixture(t, referenceTable)
	centroid, small := f.table, f.table
	centroid.Point, small.MaxBytes = geometry.Centroid, 500
	var looked []*lookup.Row
	for _, r := range f.storeReference(readReference(t)) {
		looked = append(looked, r)
		for _, table := range []*lookup.Table{&centroid, &small} {
			if r.Table == &f.table {
				other := f.row(string(r.ID), "1")
				other.Table = table
				looked = append(looked, other)
			}
		}
	}
	f.batch(looked...)
	var given []*lookup.Row
	for _, r := range looked {
		given = append(given, f.withGeometry(r))
	}
	f.exec("BEGIN; LOCK features") // rows with a geometry do not read the table
	f.batch(given...)
	for i, r := range looked {
		if want, got := formatFeature(r.Feature), formatFeature(given[i].Feature); got != want {
			t.Errorf("%s:\nfrom the WAL %.2000s\nlooked up    %.2000s", r.ID, got, want)
		}
	}
}

func TestPointsInDegreesNeedNoServer(t *testing.T) {
	unreachable := open(t, "postgres://nobody@127.0.0.1:1/nowhere")
	table := lookup.Table{Table: "public.features", MaxBytes: 1 << 20}
	rows := []*lookup.Row{
		{Table: &table, Version: []byte("3"), Given: true, Geometry: []byte("0101000020E61000008FC2F5285CCF2A40A4703D0AD7434A40"), Feature: &geometry.Feature{}},
		{Table: &table, Version: []byte("4"), Given: true, Feature: &geometry.Feature{}},
	}
	if err := unreachable.Batch(t.Context(), rows); err != nil {
		t.Fatal(err)
	}
	wantJSON(t, rows[0].Feature, `{"type":"Point","coordinates":[13.405,52.53]}`)
	if version, status := string(rows[0].Feature.Version), rows[1].Feature.Status; version != "3" || status != geometry.StatusNull {
		t.Errorf("version %s, and status %s of a null", version, status)
	}
}
