package lookup_test

import (
	"fmt"
	"math"
	"regexp"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
)

// everyType has a shape of each type of PostGIS. The # stands for its dimensions.
var everyType = []string{
	"POINT#(1 1)",
	"LINESTRING#(0 0, 2 1, 4 0)",
	"POLYGON#((0 0, 4 0, 4 4, 0 0))",
	"MULTIPOINT#((1 1), (2 3))",
	"MULTILINESTRING#((0 0, 1 1), (2 2, 4 3))",
	"MULTIPOLYGON#(((0 0, 1 0, 1 1, 0 0)), ((2 2, 4 2, 4 4, 2 2)))",
	"CIRCULARSTRING#(0 0, 1 1, 3 0)",
	"COMPOUNDCURVE#((0 0, 1 0), CIRCULARSTRING#(1 0, 2 1, 4 0))",
	"CURVEPOLYGON#(CIRCULARSTRING#(0 2, 2 0, 4 2, 2 4, 0 2))",
	"MULTICURVE#((0 3, 1 4), CIRCULARSTRING#(0 0, 1 1, 3 0))",
	"MULTISURFACE#(CURVEPOLYGON#(CIRCULARSTRING#(0 2, 2 0, 4 2, 2 4, 0 2)), ((5 5, 6 5, 6 6, 5 5)))",
	"TRIANGLE#((0 0, 4 0, 4 4, 0 0))",
	"TIN#(((0 0, 1 0, 1 1, 0 0)), ((2 2, 4 2, 4 4, 2 2)))",
	"POLYHEDRALSURFACE#(((0 0, 1 0, 1 1, 0 0)), ((2 2, 4 2, 4 4, 2 2)))",
	"GEOMETRYCOLLECTION#(POINT#(5 5), CIRCULARSTRING#(0 0, 1 1, 3 0), TRIANGLE#((2 2, 4 2, 4 4, 2 2)))",
}

// compareWithPostGIS returns how far the vertices of GeoJSON are from those of a feature, whether both or neither have Z, and the feature's box.
const compareWithPostGIS = `SELECT ST_HausdorffDistance(theirs, ours), (ST_Zmflag(geom) >= 2) = (ST_Zmflag(ours) >= 2),
		ARRAY[ST_XMin(theirs), ST_YMin(theirs), ST_XMax(theirs), ST_YMax(theirs)]
	FROM features, ST_Transform(ST_Points(ST_CurveToLine(geom)), 4326) AS theirs, ST_Points(ST_GeomFromGeoJSON($2::text)) AS ours WHERE id = $1`

// TestEveryTypeIsPublishedInEveryDimension also looks each shape up as given by the WAL, and as too large for a message.
func TestEveryTypeIsPublishedInEveryDimension(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "id text PRIMARY KEY, version int, geom geometry")
	narrow := f.table
	narrow.MaxBytes = 1
	for _, shape := range everyType {
		for dimensions, more := range map[string]string{"": "", " Z": " 7", " M": " 9", " ZM": " 7 9"} {
			for srid, position := range map[int]string{4326: "$1 5$2", 25832: "35${1}000 564${2}000"} {
				text := regexp.MustCompile(`(\d) (\d)`).ReplaceAllString(shape, position+more)
				f.wantAsPostGIS(&narrow, fmt.Sprintf("SRID=%d;%s", srid, strings.ReplaceAll(text, "#", dimensions)))
			}
		}
	}
}

func (f *fixture) wantAsPostGIS(narrow *lookup.Table, ewkt string) {
	f.t.Helper()
	const rounding = 1e-7
	f.exec("INSERT INTO features VALUES ($1::text, 1, $1::text::geometry)", ewkt)

	stored, given, large := f.row(ewkt, "1"), f.row(ewkt, "1"), f.row(ewkt, "1")
	given.Given, given.Geometry = true, []byte(ewkt)
	large.Table = narrow
	f.batch(stored, given, large)

	g := stored.Feature
	if g.Status != geometry.StatusOK || !g.Valid || string(given.Feature.JSON) != string(g.JSON) {
		f.t.Errorf("%s: %s, valid: %t; from the WAL: %s", ewkt, g.Status, g.Valid, given.Feature.Status)
		return
	}

	var distance float64
	var keepsZ bool
	var box []float64
	if err := f.conn.QueryRow(f.t.Context(), compareWithPostGIS, ewkt, string(g.JSON)).Scan(&distance, &keepsZ, &box); err != nil {
		f.t.Fatalf("%s: %v", ewkt, err)
	}
	if distance > rounding || !keepsZ {
		f.t.Errorf("%s is published as %s", ewkt, g.JSON)
	}
	for i, edge := range box {
		if math.Abs(g.BBox[i]-edge) > rounding || math.Abs(large.Feature.BBox[i]-edge) > rounding {
			f.t.Errorf("%s: box %v, and if too large %v, want %v", ewkt, g.BBox, large.Feature.BBox, box)
		}
	}
	if large.Feature.Status != geometry.StatusOmittedTooLarge || !large.Feature.HasPoint {
		f.t.Errorf("%s, if too large: %s, has a point: %t", ewkt, large.Feature.Status, large.Feature.HasPoint)
	}
}
