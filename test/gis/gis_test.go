//go:build gis

// Package gis_test edits published layers with the real ogr2ogr. `make test-gis` runs it.
package gis_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const timeout = 2 * time.Minute

const config = `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
slot: {snapshot: publish}
streams: [{name: GEO}]
tables:
  - {table: public.piers, columns: [name, depth, built, uses]}
  - {table: public.basins, columns: [name, depth, built, uses]}
`

// layers has the geometry of each layer's features, and the options that it is loaded with.
var layers = map[string]struct{ geometry, options string }{
	"piers": {`{"type": "Point", "coordinates": [%[1]f, 53.5]}`, ""},
	"basins": {
		`{"type": "Polygon", "coordinates": [[[%[1]f, 53.5], [12, 53.5], [12, 53.6], [%[1]f, 53.5]]]}`,
		"-t_srs EPSG:3857 -nlt PROMOTE_TO_MULTI",
	},
}

type system struct {
	*testing.T
	url      string
	stream   *mirror.Stream
	features int // written so far
}

func TestConsumersFollowWhatOgr2ogrDoes(t *testing.T) {
	pg, server := testkit.Postgres(t), testkit.NATS(t, leastprivilege.NATS(t, config))
	s := &system{T: t, url: pg.Database(t), stream: mirror.NewStream(server.JetStream(t), "GEO")}
	role := leastprivilege.New(t, pg, s.url)
	role.Watch(t, server)
	text := testkit.ConfigText(t, config, map[string]string{"PG": role.URL, "NATS": server.BridgeURL()})
	s.load("piers", 300, "")
	s.load("basins", 200, "")
	role.Grant(t, text, nil)
	bridge := testkit.Binary(t).Start(t, testkit.Call{Args: []string{"run"}, Config: text})
	bridge.WaitReady(t, timeout)
	s.awaitEqual("piers", 300)
	s.awaitEqual("basins", 200)

	for _, pair := range [][2]string{{"piers", "basins"}, {"basins", "piers"}} {
		layer, other := pair[0], pair[1]
		s.load(other, 100, "-append --config OGR_TRUNCATE YES")
		s.awaitEqual(other, 100)

		logged := len(bridge.Log())
		s.load(layer, 50, "-overwrite")
		testkit.Eventually(t, timeout, func() bool { return complains(bridge.Log()[logged:], layer) }, "the log reports the new table %s", layer)
		for _, command := range [][]string{{"status", "--bridge", strings.TrimPrefix(bridge.URL(""), "http://")}, {"doctor"}} {
			_, out := testkit.Binary(t).Run(t, timeout, testkit.Call{Args: command, Config: text})
			if !strings.Contains(out, "public."+layer+" has a geometry and not REPLICA IDENTITY FULL") {
				t.Errorf("%s does not report that %s is no longer published:\n%s", command, layer, out)
			}
		}
		s.load(other, 20, "-append")
		s.awaitEqual(other, 120)

		// The new table lacks privileges, replica identity and publication. The bridge needs no restart.
		role.Grant(t, text, nil)
		s.awaitEqual(layer, 50)
		s.load(layer, 10, "-append")
		s.awaitEqual(layer, 60)
	}
	env.Stop(t, bridge)
}

func complains(log, layer string) bool {
	for line := range strings.Lines(log) {
		if strings.Contains(line, "public."+layer) && (strings.Contains(line, `"level":"ERROR"`) || strings.Contains(line, `"level":"WARN"`)) {
			return true
		}
	}
	return false
}

// load lets ogr2ogr write n new features to a layer.
func (s *system) load(layer string, n int, options string) {
	s.Helper()
	var features []string
	for range n {
		s.features++
		features = append(features, fmt.Sprintf(`{"type": "Feature", "geometry": `+layers[layer].geometry+`, "properties":
			{"name": "Überseebrücke \"%[2]d\"", "depth": %[2]d.25, "built": "1930-05-17", "uses": ["ferry", "a, b"], "owner": "not published"}}`,
			9+float64(s.features)/1000, s.features))
	}
	file := filepath.Join(s.TempDir(), layer+".geojson")
	if err := os.WriteFile(file, []byte(`{"type": "FeatureCollection", "features": [`+strings.Join(features, ",")+`]}`), 0o600); err != nil {
		s.Fatal(err)
	}
	target := "PG:" + strings.Replace(s.url, "postgres://", "postgresql://", 1)
	args := append([]string{"-f", "PostgreSQL", target, file, "-nln", layer}, strings.Fields(layers[layer].options+" "+options)...)
	if out, err := exec.CommandContext(s.Context(), "ogr2ogr", args...).CombinedOutput(); err != nil {
		s.Fatalf("ogr2ogr %v: %v\n%s", args, err, out)
	}
}

// awaitEqual waits until a consumer has exactly the n features of a layer.
func (s *system) awaitEqual(layer string, n int) {
	s.Helper()
	want := mirror.Select(s, s.url,
		"SELECT ogc_fid AS key, name, depth, built, uses, ST_AsGeoJSON(ST_Transform(wkb_geometry, 4326), 7)::json AS geometry FROM "+layer)
	if len(want) != n {
		s.Fatalf("%s has %d features, want %d", layer, len(want), n)
	}
	mirror.Await(s, timeout, layer, want, func() []*mirror.Message { return s.stream.Of(s, "public."+layer) }, nil)
}
