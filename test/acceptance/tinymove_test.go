package acceptance_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// tinyMoves are too small to show in GeoJSON. The routing point of a line is the vertex nearest to its middle, so it can jump.
// The equator is an edge of tiles, which follow the GeoJSON.
var tinyMoves = []struct {
	name, from, to string
	left           bool
}{
	{"to another cell", "LINESTRING(9 50, 9.1 50, 9.2 50, 9.300000001 50)", "LINESTRING(8.999999999 50, 9.1 50, 9.2 50, 9.3 50)", true},
	{"across the equator", "POINT(9 0.000000001)", "POINT(9 -0.000000001)", false},
	{"within a cell", "POINT(9 50)", "POINT(9.000000001 50)", false},
}

func TestTinyMoveReachesThePlaceThatItLeaves(t *testing.T) {
	t.Parallel()
	s := featureSystem(t)
	testkit.Exec(t, s.url, `ALTER TABLE features REPLICA IDENTITY FULL; CREATE TABLE cables (id text PRIMARY KEY, name text, geom geometry);
		ALTER TABLE cables REPLICA IDENTITY FULL`)
	s.config = strings.Replace(s.config, "kind: feature", "kind: feature\n    geometry: wal\n    tiles: {zooms: [1]}", 1) +
		"\ntables: [{table: public.cables, columns: [name], tiles: {zooms: [1]}, subject: '" + featureSubjects + "'}]\n"
	s.grant(t, nil)
	p := s.start(t)
	for i, move := range tinyMoves {
		id := fmt.Sprint(i)
		s.createFeature(t, id, "'SRID=4326;"+move.from+"'")
		testkit.Exec(t, s.url, "INSERT INTO cables VALUES ('"+id+"', '', 'SRID=4326;"+move.from+"')")
		testkit.Exec(t, s.url, fmt.Sprintf(`UPDATE cables SET geom = 'SRID=4326;%s' WHERE id = '%s';
			UPDATE features SET geom = 'SRID=4326;%[1]s', version = 2 WHERE id = '%[2]s';
			INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES ('%[2]s', 2, 'changed')`, move.to, id))
	}
	type message struct {
		Action   string
		cell     string
		Previous struct{ BBox []float64 }
		Tiles    [][3]int
	}
	var got map[string]message // by collection, id and action
	testkit.Eventually(t, time.Minute, func() bool {
		got = map[string]message{}
		changed := 0
		for _, stored := range s.readStream(t, "GEO") {
			var m message
			if err := json.Unmarshal(stored.Data, &m); err != nil {
				t.Fatal(err)
			}
			tokens := strings.Split(stored.Subject, ".")
			m.cell = strings.Join(tokens[4:], ".")
			if got[tokens[1]+" "+tokens[2]+" "+m.Action] = m; m.Action == "changed" {
				changed++
			}
		}
		return changed == 2*len(tinyMoves)
	}, "the moves are stored")
	for _, collection := range []string{"features", "cables"} {
		for i, move := range tinyMoves {
			of := fmt.Sprintf("%s %d ", collection, i)
			changed := got[of+"changed"]
			if left, sent := got[of+"left"]; sent != move.left || sent && left.cell != got[of+"created"].cell {
				t.Errorf("%s, %s: created in cell %s, left cell %q", collection, move.name, got[of+"created"].cell, left.cell)
			}
			if (changed.Previous.BBox != nil) != move.left || !slices.Equal(changed.Tiles, got[of+"created"].Tiles) {
				t.Errorf("%s, %s: got %+v", collection, move.name, changed)
			}
		}
	}
	stop(t, p)
}
