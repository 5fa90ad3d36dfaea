package maps_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/uber/h3-go/v4"

	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// A layer has one feature, which moves from Cologne to Bonn.
func TestOracleOfAreasAndTilesFails(t *testing.T) {
	url := testkit.SharedPostgres(t).Database(t)
	conn := testkit.Connect(t, url)
	plantedLayer := func(t testing.TB) *layer {
		return &layer{name: "piers", world: &world{TB: t, url: url, conn: conn, areas: map[string]map[string]*consumer{"piers": {}}}}
	}
	cells, tiles, drawn := map[string]string{}, map[string][3]int{}, map[string][]string{}
	testkit.Exec(t, url, "CREATE TABLE piers AS SELECT 1 AS id, NULL::geometry AS geom")
	for _, place := range []struct {
		name string
		at   h3.LatLng
	}{{"cologne", h3.LatLng{Lat: 50.94, Lng: 6.96}}, {"bonn", h3.LatLng{Lat: 50.73, Lng: 7.1}}} {
		testkit.Exec(t, url, "UPDATE piers SET geom = ST_SetSRID(ST_MakePoint($1, $2), 4326)", place.at.Lng, place.at.Lat)
		cells[place.name] = string(geometry.AppendCellTokens(nil, uint64(mustH3(h3.LatLngToCell(place.at, resolution))), resolution))
		drawn[place.name] = plantedLayer(t).drawn()
		tile := [3]int{zoom}
		if _, err := fmt.Sscan(drawn[place.name][0], &tile[1], &tile[2]); err != nil || len(drawn[place.name]) != 1 {
			t.Fatalf("%s is drawn as %q: %v", place.name, drawn[place.name], err)
		}
		tiles[place.name] = tile
	}

	for name, c := range map[string]struct{ messages, reason string }{ // each message is a feature, an action and a place
		"right":          {"1 created cologne, 1 left cologne, 1 changed bonn", ""},
		"lost departure": {"1 created cologne, 1 changed bonn", `feature 1 is in the cells \[\S+ \S+\]`},
		"lost arrival":   {"1 created cologne, 1 left cologne", `feature 1 is in the cells \[\]`},
		"wrong cell":     {"1 created cologne", `feature 1 is in the cells \[\S+\]`},
		"lost removal":   {"1 created bonn, 2 created bonn", `consumers keep the deleted features \[2\]`},
	} {
		t.Run(name, func(t *testing.T) {
			testkit.CheckOracle(t, c.reason, func(t testing.TB) {
				l := plantedLayer(t)
				for _, cell := range cells {
					l.areas[l.name][cell] = &consumer{map[string]bool{}, map[string]int{}}
				}
				for text := range strings.SplitSeq(c.messages, ",") {
					words := strings.Fields(text)
					l.areas[l.name][cells[words[2]]].apply(&message{ID: words[0], Action: words[1]}, "")
				}
				l.checkAreas()
			})
		})
	}
	for places, reason := range map[string]string{"cologne bonn": "", "cologne": "1 changed tiles are not listed", "bonn": "1 changed tiles are not listed"} {
		listed := map[[3]int]bool{}
		for place := range strings.FieldsSeq(places) {
			listed[tiles[place]] = true
		}
		testkit.CheckOracle(t, reason, func(t testing.TB) { plantedLayer(t).checkTiles(drawn["cologne"], listed) })
	}
}
