package area_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/area"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// gridShape returns WKT on a small grid, where shapes often touch in a corner or share an edge.
func gridShape(dice *rand.Rand) string {
	p := func() string { return fmt.Sprint(dice.IntN(9), dice.IntN(9)) }
	triangle := fmt.Sprintf("(%s,%s,%s,%[1]s)", p(), p(), p())
	return []string{
		"POINT(" + p() + ")", "MULTIPOINT(" + p() + "," + p() + ")", "LINESTRING(" + p() + "," + p() + ")",
		"MULTILINESTRING((-3 0,-3 1),(" + p() + "," + p() + "))", "POLYGON(" + triangle + ")",
		"POLYGON((-1 -1,9 -1,9 9,-1 9,-1 -1)," + triangle + ")", "MULTIPOLYGON(((-3 3,-2 3,-2 4,-3 3)),(" + triangle + "))",
	}[dice.IntN(7)]
}

func TestHoldsAgreesWithPostGIS(t *testing.T) {
	conn := testkit.Connect(t, testkit.SharedPostgres(t).Database(t))
	dice := rand.New(rand.NewPCG(28, 2))
	shapes := make([]string, 80)
	for i := range shapes {
		shapes[i] = gridShape(dice)
	}
	// The antimeridian cuts the second grid. A cut rounds, so there a mere touch is not compared.
	rows, _ := conn.Query(t.Context(), `WITH s AS MATERIALIZED (SELECT east, ST_Translate(w::geometry, east, 0) AS g
			FROM unnest($1::text[]) w, unnest('{0,175.5}'::float8[]) east WHERE ST_IsValid(w::geometry))
		SELECT ST_AsGeoJSON(a.g), ST_AsEWKB(f.g), ST_Intersects(a.g, f.g) FROM s a JOIN s f USING (east)
		WHERE east = 0 OR NOT ST_Intersects(a.g, f.g) OR NOT ST_Touches(a.g, f.g) AND ST_Dimension(a.g) + ST_Dimension(f.g) > 2`, shapes)
	var outline, ewkb []byte
	var want bool
	count := map[bool]int{}
	_, err := pgx.ForEachRow(rows, []any{&outline, &ewkb, &want}, func() error {
		var f geometry.Feature
		if err := geometry.Encode(&f, ewkb, geometry.Options{}); err != nil {
			return err
		}
		a, err := area.GeoJSON(outline)
		if err != nil {
			return err
		}
		count[want]++
		got, err := a.Holds(fmt.Appendf(nil, `{"action":"created","geometry":%s}`, f.JSON))
		if got != want {
			t.Errorf("%s holds %s: %v", outline, f.JSON, got)
		}
		return err
	})
	if t.Log(count); err != nil || min(count[true], count[false]) < 1000 {
		t.Fatal(count, err)
	}
}

func TestHoldsReadsTheMessage(t *testing.T) {
	fiji, _ := area.Box(177, -19, -178.1, -16)
	const corner = `"geometry":{"type":"Point","coordinates":[-178.1,-16,5]}}`
	for body, want := range map[string]bool{
		`{"action":"existing",` + corner: true, `{"action":"left",` + corner: false, `{"action":"removed",` + corner: false,
		`{"action":"truncated"}`: false, `{"action":"changed","geometry":null,"previous":{` + corner + "}": false,
		`{"action":"changed","geometry":null,"bbox":[170,-30,-170,0]}`: true, `{"action":"changed","geometry":null,"bbox":[-170,-30,170,0]}`: false,
	} {
		if got, err := fiji.Holds([]byte(body)); got != want || err != nil {
			t.Errorf("%s: %v, %v", body, got, err)
		}
	}
	for _, body := range []string{"", "{}", `{"geometry":{"type":"Circle"}}`, `{"bbox":[0,0,0,99]}`} {
		if _, err := fiji.Holds([]byte(body)); err == nil {
			t.Errorf("%q is accepted", body)
		}
	}
}

func TestReachCoversRoutingPointsOutsideTheArea(t *testing.T) {
	conn := testkit.Connect(t, testkit.SharedPostgres(t).Database(t))
	for _, c := range []struct{ lon, lat, reach float64 }{{13, 52, 3e3}, {180, 0, 5e4}, {0, 89.9, 1e5}, {5, 5, 1.2e7}} {
		a, _ := area.Box(c.lon, c.lat, c.lon, c.lat)
		cover, err := a.Cover(area.Options{Subject: "{h3}", Resolution: 8, Reach: c.reach})
		if err != nil {
			t.Fatal(err)
		}
		rows, _ := conn.Query(t.Context(), `SELECT ST_X(p::geometry), ST_Y(p::geometry)
			FROM generate_series(0, 359) d, ST_Project(ST_MakePoint($1, $2)::geography, $3::float8, radians(d)) p`, c.lon, c.lat, c.reach)
		var lon, lat float64
		if _, err := pgx.ForEachRow(rows, []any{&lon, &lat}, func() error {
			cell, _ := geometry.Cell(lon, lat, 8)
			subject := string(geometry.AppendCellTokens(nil, uint64(cell), 8))
			if !slices.ContainsFunc(cover.Filters, func(f string) bool { return strings.HasPrefix(subject, strings.TrimSuffix(f, ">")) }) {
				return fmt.Errorf("%v %v is not covered", lon, lat)
			}
			return nil
		}); err != nil {
			t.Errorf("%v: %v", c, err)
		}
	}
}
