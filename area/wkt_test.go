package area_test

import (
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/twpayne/go-geom/encoding/geojson"
	"github.com/twpayne/go-geom/encoding/wkt"

	"github.com/tidegate-cdc/tidegate/area"
)

func TestWKTIsTheAreaOfItsGeoJSON(t *testing.T) {
	for _, text := range []string{
		"POINT(1 2)", "point z (1 2 3)", "POINTM(1 2 3)", "POINT ZM (1 2 3 4)", " LINESTRING\n(179 -1.5e1,\t-179 .5)\r\n",
		"MULTIPOINT(1 2, 3 4)", "MULTIPOINT((1 2),(3 4))", "MULTILINESTRING((1 2,3 4),EMPTY,(5 6,7 8))",
		"POLYGON((0 0,9 0,0 9,0 0),(1 1,2 1,1 2,1 1))", "MULTIPOLYGON(((0 0,9 0,0 9,0 0)),EMPTY,((1 1,2 1,1 2,1 1)))",
		"GEOMETRYCOLLECTION(POINT EMPTY,GEOMETRYCOLLECTION(POINT(1 2)),LINESTRING(1 2,3 4))",
	} {
		g, err := wkt.Unmarshal(strings.TrimSpace(text))
		if err != nil {
			t.Fatal(err)
		}
		converted, err := geojson.Marshal(g)
		if err != nil {
			t.Fatal(err)
		}
		want, err := area.GeoJSON(converted)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := area.WKT([]byte(text)); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %v with error %v, want %v", text, got, err, want)
		}
	}
}

func TestInvalidWKTIsRefused(t *testing.T) {
	for text, want := range map[string]string{
		"":                           "want a type such as POLYGON, got the end",
		"CIRCLE(1 2)":                `got "CIRCLE"`,
		"POINT EMPTY":                "it holds no position",
		"POINT(1)":                   "want longitude and latitude",
		"POINT(1 2":                  "want a comma or ), got the end",
		"POINT(1 2,3 4)":             "a point has 2 positions",
		"POINT(1 2) POINT(3 4)":      "want the end",
		"POINT(1 NaN)":               "NaN is no latitude",
		"LINESTRING(1 2,3 4 5 6)":    "has 4 numbers, and those before it have 2",
		"POLYGON(1 2,3 4)":           "want ( or EMPTY",
		"POLYGON((0 0,1 0,0 1,0 2))": "is not closed",
		strings.Repeat("GEOMETRYCOLLECTION(", 40): "deeper than the limit of 32",
	} {
		if _, err := area.WKT([]byte(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want %s", text, err, want)
		}
	}
}

func TestWKTHasTheLimitsOfGeoJSON(t *testing.T) {
	for _, c := range []struct {
		typ, item, refusal string
		limit              int
	}{
		{"MULTIPOINT", "(0 0)", "limit of 2000000 positions", 2_000_000},
		{"GEOMETRYCOLLECTION", "POLYGON((0 0,0 0))", "limit of 500000 geometries", 500_000},
	} {
		items := c.typ + "(" + strings.Repeat(c.item+",", c.limit-1) + c.item
		text := []byte(items + ")")
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		_, err := area.WKT(text)
		runtime.ReadMemStats(&after)
		if allocated := after.TotalAlloc - before.TotalAlloc; err != nil || allocated > 160<<20 {
			t.Errorf("%s at the limit: allocates %d MiB, error %v", c.typ, allocated>>20, err)
		}
		if _, err := area.WKT([]byte(items + "," + c.item + ")")); err == nil || !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%s: error %v, want %s", c.typ, err, c.refusal)
		}
	}
}
