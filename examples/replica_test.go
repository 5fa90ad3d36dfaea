package examples_test

import (
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const layerConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
slot: {snapshot: skip}
streams: [{name: LAYERS}]
tables: [{table: public.bikes, columns: [battery], collection: city bikes}]
`

func TestReplicaHoldsExactlyTheRowsOfItsArea(t *testing.T) {
	const bbox = "13.0,52.3,13.8,52.7"
	bin := t.TempDir()
	build(t, ".", "go", "build", "-o", bin, "./replica")
	pg, server, tidegate := testkit.Postgres(t), testkit.NATS(t), testkit.PlainBinary(t)
	url, second := pg.Database(t), pg.PlainDatabase(t)
	// A row of bikes, 340 m apart, crosses the western edge and the margin of the filters.
	testkit.Exec(t, url, `CREATE TABLE bikes (id int PRIMARY KEY, battery int, geom geometry(Geometry, 4326)); ALTER TABLE bikes REPLICA IDENTITY FULL;
		INSERT INTO bikes SELECT i, i, ST_Point(12.751 + i * 0.005, 52.5, 4326) FROM generate_series(1, 100) i`)
	config := testkit.ConfigText(t, layerConfig, map[string]string{"PG": url, "NATS": server.URL()})
	tidegate.Start(t, testkit.Call{Args: []string{"run"}, Config: config}).WaitLog(t, startTimeout, `"msg":"streaming"`)
	start := func() *testkit.Process {
		p := testkit.Command(t, []string{"COPY_URL=" + second, "NATS_URL=" + server.URL()}, filepath.Join(bin, "replica"),
			"-collection", "city bikes", "-bbox", bbox, "-reach", "20000")
		p.WaitLog(t, startTimeout, "following")
		return p
	}
	wantEqual := func(after string) {
		t.Helper()
		want := testkit.Value[string](t, url, `SELECT jsonb_object_agg(id, jsonb_build_array(battery, ST_AsGeoJSON(geom, 7)::jsonb))::text
			FROM bikes WHERE ST_Intersects(geom, ST_MakeEnvelope(`+bbox+`, 4326))`)
		const equal = "SELECT (jsonb_object_agg(key, jsonb_build_array(properties->'battery', geometry)) = $1::text::jsonb) IS TRUE FROM replica"
		testkit.Eventually(t, workTimeout, func() bool { return testkit.Value[bool](t, second, equal, want) }, "the copy equals the area after %s", after)
	}
	snapshot := func(args ...string) {
		t.Helper()
		if code, out := tidegate.Run(t, workTimeout, testkit.Call{Args: append([]string{"snapshot", "public.bikes"}, args...), Config: config}); code != 0 {
			t.Fatalf("snapshot ended with %d: %s", code, out)
		}
		wantEqual("a snapshot")
	}

	replica := start()
	snapshot("--bbox", bbox)
	testkit.Exec(t, second, "INSERT INTO replica VALUES ('city bikes', 'deleted during a gap', '{}')")
	snapshot()
	testkit.Exec(t, url, "UPDATE bikes SET battery = battery + 1")
	replica.Kill(t)
	start()
	for _, change := range []string{
		"UPDATE bikes SET geom = ST_Translate(geom, -0.02, 0)",                           // into the margin
		"UPDATE bikes SET geom = ST_Point(2.35, 48.85, 4326) WHERE id > 90",              // only left arrives
		"INSERT INTO bikes VALUES (0, 1, 'SRID=4326;LINESTRING(12.8 52.4, 13.01 52.4)')", // reaches into the area
		"UPDATE bikes SET id = -id WHERE id = 70; DELETE FROM bikes WHERE id = 71",
		"TRUNCATE bikes; INSERT INTO bikes VALUES (1, 55, ST_Point(13.4, 52.5, 4326))",
	} {
		testkit.Exec(t, url, change)
		wantEqual(change)
	}

	// A layer lacks a value only while it is altered, so the test makes that message.
	_, err := server.JetStream(t).PublishMsg(t.Context(), &nats.Msg{
		Subject: "geo.city%20bikes.changed.15.4.3.5.2.2.1.1.2",
		Header:  nats.Header{"Tidegate-Aggregate-Type": {"city bikes"}, "Tidegate-Aggregate-Id": {"1"}},
		Data:    []byte(`{"action":"changed","properties":{"bell":1},"unchanged":["battery"],"geometry":{"type":"Point","coordinates":[13.4,52.5]}}`),
	})
	if err != nil {
		t.Fatal(err)
	}
	const merged = `SELECT properties = '{"battery":55,"bell":1}' FROM replica`
	testkit.Eventually(t, workTimeout, func() bool { return testkit.Value[bool](t, second, merged) }, "an unchanged value is kept")
}
