package lookup_test

import (
	"fmt"
	"testing"

	"github.com/twpayne/go-geom/encoding/ewkb"
	"github.com/twpayne/go-geom/encoding/geojson"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func BenchmarkBatchOf200(b *testing.B) {
	for _, vertices := range []int{1, 65, 1025} {
		b.Run(fmt.Sprintf("%d_vertices", vertices), func(b *testing.B) {
			f := newFixture(b, "id bigint PRIMARY KEY, version int, geom geometry(Geometry, 4326)")
			shape := "ST_SetSRID(ST_MakePoint(13 + i / 1e5, 52), 4326)"
			if vertices > 1 {
				shape = fmt.Sprintf("ST_Buffer(%s, 0.01, %d)", shape, vertices/4)
			}
			f.exec("INSERT INTO features SELECT i, 1, " + shape + " FROM generate_series(1, 2000) AS i")
			f.exec("ANALYZE features")
			var rows []*lookup.Row
			for i := range 200 {
				rows = append(rows, f.row(fmt.Sprint(i*7+1), "1"))
			}
			f.batch(rows...)
			b.ReportAllocs()
			for b.Loop() {
				f.batch(rows...)
			}
			b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(200*b.N), "ns/row")
		})
	}
}

// BenchmarkGeoJSON compares three ways to turn a PostGIS geometry into GeoJSON: the geometry package, which also computes
// bounding box and routing point; go-geom; and ST_AsGeoJSON on a geometry that the server has already decoded.
func BenchmarkGeoJSON(b *testing.B) {
	conn := testkit.Connect(b, testkit.SharedPostgres(b).Database(b))
	for _, vertices := range []int{1, 65, 1025, 40001} {
		wkt := "ST_SetSRID(ST_MakePoint(13.4051234, 52.5254321), 4326)"
		if vertices > 1 {
			wkt = fmt.Sprintf("ST_Buffer(%s, 0.2, %d)", wkt, vertices/4)
		}
		var wkb []byte
		if err := conn.QueryRow(b.Context(), "SELECT ST_AsEWKB("+wkt+")").Scan(&wkb); err != nil {
			b.Fatal(err)
		}
		b.Run(fmt.Sprintf("%d/tidegate", vertices), func(b *testing.B) {
			var f geometry.Feature
			for b.Loop() {
				if err := geometry.Encode(&f, wkb, geometry.Options{}); err != nil || f.JSON == nil {
					b.Fatal(f.Status, err)
				}
			}
		})
		b.Run(fmt.Sprintf("%d/go-geom", vertices), func(b *testing.B) {
			for b.Loop() {
				g, err := ewkb.Unmarshal(wkb)
				if err != nil {
					b.Fatal(err)
				}
				if _, err := geojson.Marshal(g, geojson.EncodeGeometryWithMaxDecimalDigits(geometry.Decimals)); err != nil {
					b.Fatal(err)
				}
			}
		})
		b.Run(fmt.Sprintf("%d/ST_AsGeoJSON", vertices), func(b *testing.B) {
			_, err := conn.Exec(b.Context(), `WITH shape AS MATERIALIZED (SELECT ST_GeomFromEWKB($1) AS geom)
				SELECT sum(length(ST_AsGeoJSON(geom, 7))) FROM shape, generate_series(1, $2)`, wkb, b.N)
			if err != nil {
				b.Fatal(err)
			}
		})
	}
}
