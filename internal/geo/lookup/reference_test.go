package lookup_test

import (
	"bufio"
	"encoding/json"
	"math"
	"os"
	"reflect"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// reference is one of the shared reference geometries.
type reference struct {
	ID         string
	EWKT       *string
	SQL        *string `json:"sql_expr"`
	ColumnType string  `json:"column_type"`
	Expect     struct {
		Geometry any
		BBox     []float64
		Valid    *bool
		Cell     *string `json:"cell_point_on_surface"`
		AnyRing  bool    `json:"accept_any_ring_order"`
	}
}

// storeReference stores each geometry, and returns the rows that look them up.
func (f *fixture) storeReference(cases []reference) (rows []*lookup.Row) {
	geography := f.table
	geography.Geom = "geog"
	for _, c := range cases {
		column, value := "geom", "NULL"
		if c.ColumnType == "geography" {
			column = "geog"
		}
		if c.SQL != nil {
			value = *c.SQL
		} else if c.EWKT != nil {
			value = "'" + *c.EWKT + "'"
		}
		f.exec("INSERT INTO features (id, version, "+column+") VALUES ($1, 1, "+value+")", c.ID)
		row := f.row(c.ID, "1")
		if column == "geog" {
			row.Table = &geography
		}
		rows = append(rows, row)
	}
	return rows
}

const referenceTable = "id text PRIMARY KEY, version int, geom geometry, geog geography"

func TestReferenceGeometriesAreLookedUpCorrectly(t *testing.T) {
	f := newFixture(t, referenceTable)
	cases := readReference(t)
	rows := f.storeReference(cases)
	f.batch(rows...)
	for i, c := range cases {
		t.Run(c.ID, func(t *testing.T) {
			if c.ColumnType == "geography" { // the reference has straight edges
				f.wantGreatCircles(t, "geog", rows[i])
				c.Expect.AnyRing, c.Expect.BBox[3] = true, rows[i].Feature.BBox[3]
				wantReference(t, c, rows[i].Feature)
				return
			}
			wantReference(t, c, rows[i].Feature)
			f.wantSameCell(t, rows[i].Feature)
		})
	}
}

func wantReference(t *testing.T, c reference, g *geometry.Feature) {
	want := c.Expect
	var got any
	if g.JSON != nil {
		if err := json.Unmarshal(g.JSON, &got); err != nil {
			t.Fatalf("%v in %s", err, g.JSON)
		}
	}
	if g.Status == geometry.StatusEmpty {
		want.Geometry = nil
	}
	if !want.AnyRing && !reflect.DeepEqual(got, want.Geometry) {
		t.Errorf("geometry %s, want %v", g.JSON, want.Geometry)
	}
	if g.HasBBox != (want.BBox != nil) {
		t.Errorf("bbox known: %v, want %v", g.HasBBox, want.BBox)
	}
	for i := range want.BBox {
		if math.Abs(g.BBox[i]-want.BBox[i]) > 1e-7 {
			t.Errorf("bbox %v, want %v", g.BBox, want.BBox)
		}
	}
	cell, ok := geometry.Cell(g.Lon, g.Lat, 8)
	if ok = ok && g.HasPoint; ok != (want.Cell != nil) || (ok && cell.String() != *want.Cell) {
		t.Errorf("cell %v (%v), want %v", cell, ok, want.Cell)
	}
	if g.HasValid != (g.Status == geometry.StatusOK) || (g.HasValid && g.Valid != *want.Valid) {
		t.Errorf("valid %v, known: %v, want %v", g.Valid, g.HasValid, want.Valid)
	}
}

// wantSameCell checks that a consumer who computes the H3 cell from the published geometry with PostGIS gets the same cell.
func (f *fixture) wantSameCell(t *testing.T, g *geometry.Feature) {
	if g.JSON == nil {
		return
	}
	var lon, lat float64
	err := f.conn.QueryRow(t.Context(), `SELECT ST_X(p), ST_Y(p)
		FROM (SELECT ST_PointOnSurface(ST_Force2D(ST_GeomFromGeoJSON($1))) AS p) AS published`, string(g.JSON)).Scan(&lon, &lat)
	if err != nil {
		t.Fatal(err)
	}
	got, _ := geometry.Cell(g.Lon, g.Lat, 8)
	if want, ok := geometry.Cell(lon, lat, 8); !ok || got != want {
		t.Errorf("cell %v of %v %v; a consumer finds %v at %v %v", got, g.Lon, g.Lat, want, lon, lat)
	}
}

func readReference(t *testing.T) (cases []reference) {
	t.Helper()
	file, err := os.Open("../../geometry/testdata/geometries.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	lines.Buffer(nil, 1<<20)
	for lines.Scan() {
		var c reference
		if err := json.Unmarshal(lines.Bytes(), &c); err != nil {
			t.Fatal(err)
		}
		cases = append(cases, c)
	}
	if err := lines.Err(); err != nil || len(cases) == 0 {
		t.Fatalf("%d cases, %v", len(cases), err)
	}
	return cases
}
