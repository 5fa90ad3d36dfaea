package acceptance_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

const shapesConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
slot: {snapshot: publish}
publish: {max_row: 1MiB}
streams: [{name: GEO}]
tables:
  - {table: public.shapes, columns: [name], h3_resolution: 0, tiles: {zooms: [1]}}
  - {table: other.shapes, columns: [], collection: globe, h3_resolution: 0, format: cloudevents}
`

func TestTablesPublishAnyGeometryAndRowsOfAnySize(t *testing.T) {
	url, server, bin := testkit.Postgres(t).Database(t), testkit.NATS(t, testkit.NATSMaxPayload(128<<10)), testkit.Binary(t)
	testkit.Exec(t, url, `CREATE EXTENSION IF NOT EXISTS postgis; CREATE SCHEMA other;
		CREATE TABLE shapes (secret text, name text, geom geometry, zone text DEFAULT 'a "b"', id int, PRIMARY KEY (zone, id));
		CREATE TABLE other.shapes (id int PRIMARY KEY, geog geography);
		ALTER TABLE shapes REPLICA IDENTITY FULL; ALTER TABLE other.shapes REPLICA IDENTITY FULL`)
	config := testkit.ConfigText(t, shapesConfig, map[string]string{"PG": url, "NATS": server.URL()})
	code, out := bin.Run(t, time.Minute, testkit.Call{Args: []string{"run"}, Config: strings.Replace(config, "collection: globe, ", "", 1)})
	if code == 0 || !contains(out, "is also that of other.shapes") {
		t.Fatalf("two tables of one name: code %d:\n%s", code, out)
	}
	bridge := bin.Start(t, testkit.Call{Args: []string{"run"}, Config: config})
	bridge.WaitReady(t, time.Minute)
	stream, err := server.JetStream(t).Stream(t.Context(), "GEO")
	if err != nil {
		t.Fatal(err)
	}
	var seq uint64
	// want checks that the next messages contain the words of each text.
	want := func(texts ...string) {
		t.Helper()
		for _, text := range texts {
			var m *jetstream.RawStreamMsg
			seq++
			testkit.Eventually(t, time.Minute, func() bool { m, err = stream.GetMsg(t.Context(), seq); return err == nil }, "a message with %s", text)
			got := m.Subject + " late=" + m.Header.Get("Tidegate-Late") + " ce=" + m.Header.Get("ce-type") + " " + string(m.Data)
			for word := range strings.FieldsSeq(text) {
				if !contains(got, word) || !json.Valid(m.Data) {
					t.Fatalf("want JSON with %s, got %.900s", word, got)
				}
			}
		}
	}
	edit := func(sql string, texts ...string) {
		t.Helper()
		testkit.Exec(t, url, sql)
		want(texts...)
	}
	retry := func(parked int, texts ...string) {
		t.Helper()
		testkit.Eventually(t, time.Minute, func() bool {
			_, out := bin.Run(t, time.Minute, testkit.Call{Args: []string{"parked", "list", "--state", "parked"}, Config: config})
			return strings.Count(out, "public.shapes:") == parked
		}, "%d changes are parked", parked)
		if code, out := bin.Run(t, time.Minute, testkit.Call{Args: []string{"parked", "retry", "--all"}, Config: config}); code != 0 {
			t.Fatalf("retry: code %d:\n%s", code, out)
		}
		want(texts...)
	}
	want("snapshot_", "snapshot_", "snapshot_", "snapshot_end.$all")
	edit("INSERT INTO other.shapes VALUES (1, 'LINESTRING(13 52, 14 52)')", `globe.created.15 ce=created LineString "properties":{}`)
	edit("INSERT INTO shapes (id, secret, geom) VALUES (1, repeat('s', 3000000), 'SRID=3857;POINT(0 0)')", `shapes.created.58 3857 "id":1 "tiles"`)
	edit("UPDATE shapes SET geom = ST_Buffer('SRID=4326;POINT(13 52)'::geometry, 1, 4000)", `changed.58 "left"`, "changed.15 omitted_too_large")
	edit("UPDATE shapes SET name = repeat('a', 90000)", "changed.15 aaa")
	edit("UPDATE shapes SET name = repeat('b', 90000)", `changed.15 bbb "previous":{"properties":null}`)
	edit("UPDATE shapes SET geom = ST_Buffer('SRID=4326;POINT(13 52)'::geometry, 1, 600)", "changed.15 bbb omitted_too_large")
	edit("UPDATE shapes SET name = 'c', geom = 'SRID=4326;POLYGON EMPTY'", `changed.15 "left"`, `changed.x "empty"`)

	edit("UPDATE shapes SET name = repeat('d', 2000000); UPDATE shapes SET name = 'e', geom = 'SRID=4326;POINT(0 0)'")
	edit("DELETE FROM other.shapes", "globe.removed.15")
	retry(2, `changed.58 late=repair "name":"e"`, `changed.58 late=repair "name":"e"`)
	edit("INSERT INTO shapes (id, name) VALUES (2, repeat('f', 2000000)); DELETE FROM shapes", `removed.58 "id":1`)
	retry(2, `removed.x late=repair "id":2`, `removed.x late=repair "id":2`)
	stop(t, bridge)
}
