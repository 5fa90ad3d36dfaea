package keys_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/snapshot"
	"github.com/tidegate-cdc/tidegate/internal/tables/changes"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

const messagesConfig = `
source: {name: shop, kind: {{.Kind}}}
streams: [{name: SALES}, {name: MOVES}, {name: MARKS}{{if eq .Kind "wal"}}, {name: BERTHS}{{end}}]
outboxes:
- table: public.sales
  stream: SALES
  subject: "sale.{aggregate_type}.{aggregate_id}.{event_type}"
  format: cloudevents
  headers: {Tenant: tenant}
  columns: {id: uid, aggregate_type: sort, aggregate_id: buyer, event_type: verb, payload: {column: body, path: inner}, created_at: written,
    version: revision, headers: extra, traceparent: trace}
- table: public.moves
  stream: MOVES
  kind: feature
  subject: "move.{collection}.{event_type}.{h3}"
  geometry: {{.Geometry}}
  h3_resolution: 5
  h3_point: centroid
  columns: {feature_id: plot, feature_version: revision, routing_key: cell, previous_routing_key: former_cell, previous_place: former_place,
    schema_version: layout}
  feature: {table: public.plots, collection: land, id: number, version: edition, geometry: outline, assume_srid: 3857, properties: [owner]}
  tiles: {zooms: [6, 9], buffer: 0, max: 4}
- table: public.marks
  stream: MARKS
  kind: feature
  subject: "mark.{collection}"
  geometry: none
  feature: {table: public.plots, collection: flags, id: number, version: edition, geometry: outline}
{{if eq .Kind "wal"}}
slot: {name: {{.Slot}}, snapshot: {{.Snapshot}}, publication: events, features_publication: outlines, tables_publication: harbour}
tables:
- table: public.piers
  stream: BERTHS
  subject: "berth.{collection}.{h3}"
  format: cloudevents
  collection: berths
  columns: [{draught: depth}]
  key: [name]
  only: {state: open}
  geometry: outline
  h3_resolution: 4
  h3_point: centroid
  assume_srid: 3857
  tiles: {zooms: [6, 9], buffer: 0, max: 4}
{{end}}`

const messagesTables = `
CREATE TABLE sales (uid text PRIMARY KEY, seq bigserial UNIQUE, sort text, buyer text, verb text, body jsonb, written timestamptz, revision int,
	extra jsonb, trace text, tenant text, published_at timestamptz);
CREATE TABLE plots (number bigint PRIMARY KEY, edition bigint, outline geometry, owner text);
CREATE TABLE moves (id bigserial PRIMARY KEY, plot bigint, revision bigint, event_type text DEFAULT 'moved', cell text, former_cell text,
	former_place float8[], layout int DEFAULT 7, created_at timestamptz DEFAULT now(), published_at timestamptz);
CREATE TABLE marks (id bigserial PRIMARY KEY, feature_id bigint, feature_version bigint, event_type text, routing_key text, schema_version int DEFAULT 2,
	created_at timestamptz DEFAULT now(), published_at timestamptz);
CREATE TABLE piers (id int PRIMARY KEY, name text NOT NULL UNIQUE, depth int, state text, entrance geometry, outline geometry);
ALTER TABLE piers REPLICA IDENTITY FULL`

// horseshoe has no SRID. Its centroid lies in its opening, far from its surface. It begins 8 km east of the edge of a tile of zoom 6, which
// is within the default buffer, and touches 20 tiles of zoom 9, which is below the default maximum.
const horseshoe = `ST_Translate('POLYGON((0 0, 3e5 0, 3e5 3e5, 2e5 3e5, 2e5 1e5, 1e5 1e5, 1e5 3e5, 0 3e5, 0 0))'::geometry, 1260000, 6000000)`

const messagesRows = `
INSERT INTO sales (uid, sort, buyer, verb, body, written, revision, extra, trace, tenant) VALUES ('s1', 'order', 'ann', 'paid', '{"inner": {"total": 3}}',
	'2020-02-03 04:05:06Z', 12, '{"Channel": "web"}', '00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01', 'acme');
INSERT INTO plots VALUES (41, 3, ` + horseshoe + `, 'bob'), (42, 1, ` + horseshoe + `, 'eve');
INSERT INTO moves (plot, revision, former_place) VALUES (41, 3, '{0,2e6,7e6,2e6,7e6,2e6,7e6}');
INSERT INTO moves (plot, revision, cell, former_cell) VALUES (42, 1, '85283473fffffff', '85283447fffffff');
INSERT INTO marks (feature_id, feature_version, event_type) VALUES (41, 3, 'flagged');
INSERT INTO piers VALUES (1, 'east', 2, 'closed', 'POINT(0 0)', ` + horseshoe + `), (2, 'north', 9, 'open', 'POINT(0 0)', ` + horseshoe + `)`

const (
	horseshoeBox   = `"bbox":[11.3187726,47.3537047,14.0137184,49.1479335]`
	horseshoeTiles = `"tiles":[[6,34,21],[6,34,22],[7,68,43],[7,68,44]]`
)

// effects holds a text that a stream has only if some keys are heeded. The keys are those of tables[] for BERTHS, and otherwise of outboxes[].
var effects = []struct{ stream, keys, text string }{
	{"SALES", "table stream subject columns.aggregate_type columns.aggregate_id columns.event_type", "sale.order.ann.paid\n"},
	{"SALES", "columns.id columns.created_at", "Nats-Msg-Id: shop/public.sales/s1@1580702706000000\n"},
	{"SALES", "columns.payload", "\n" + `{"total": 3}`},
	{"SALES", "columns.version", "Tidegate-Version: 12\n"},
	{"SALES", "columns.headers", "Channel: web\n"},
	{"SALES", "columns.traceparent", "\ntraceparent: 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01\n"},
	{"SALES", "headers", "Tenant: acme\n"},
	{"SALES", "format", "ce-type: paid\n"},

	{"MOVES", "kind feature.collection h3_resolution h3_point", "move.land.moved.15.0.6.2.2.2\n"},
	{"MOVES", "columns.schema_version columns.feature_id columns.feature_version", `{"schema_version":7,"action":"moved","feature_id":"41","event_version":3,`},
	{"MOVES", "feature.table feature.id feature.version", `"geometry_version":3,`},
	{"MOVES", "feature.geometry feature.assume_srid", horseshoeBox},
	{"MOVES", "feature.properties", `"properties":{"owner":"bob"}`},
	{"MOVES", "columns.previous_place", `"previous":{"routing_key":"851f0b33fffffff","bbox":[17.9663057,53.0918188,`},
	{"MOVES", "columns.routing_key", `"routing_key":"85283473fffffff"`},
	{"MOVES", "columns.previous_routing_key", "move.land.moved.20.0.6.4.2.1\n"},
	{"MOVES", "tiles.zooms tiles.buffer tiles.max", horseshoeTiles},
	{"MARKS", "geometry", `"geometry_version":null`},

	{"BERTHS", "table stream subject collection h3_resolution", "berth.berths.15.0.6.2.2\n"},
	{"BERTHS", "h3_point", `"routing_key":"841e325ffffffff"`},
	{"BERTHS", "format", "ce-subject: north\n"},
	{"BERTHS", "key columns", `"key":{"name":"north"},"properties":{"draught":9}`},
	{"BERTHS", "geometry assume_srid", horseshoeBox},
	{"BERTHS", "tiles.zooms tiles.buffer tiles.max", horseshoeTiles},
}

// The tests of the poller compare these messages with those of a parked or a repaired row.
func TestKeysShapeTheMessages(t *testing.T) {
	t.Parallel()
	begin := func(t *testing.T, kind, geometry, oldRows string) (*scene, *config.Config) {
		t.Helper()
		s := newScene(t, testkit.SharedPostgres(t).Database(t), messagesTables)
		return s, s.config(messagesConfig, map[string]any{"Kind": kind, "Geometry": geometry, "Snapshot": oldRows})
	}

	t.Run("slot", func(t *testing.T) {
		t.Parallel()
		s, cfg := begin(t, "wal", "wal", "skip")
		bridge := s.stream(cfg)
		s.exec(messagesRows + "; UPDATE plots SET edition = edition + 1, owner = 'later'") // a look-up would find only this version
		s.wantEffects(bridge, map[string]int{"SALES": 1, "MOVES": 4, "MARKS": 1, "BERTHS": 1})
		s.wantValues("SELECT pubname::text FROM pg_publication ORDER BY 1", "events harbour outlines")
		s.stop(bridge)
	})

	t.Run("initial copy", func(t *testing.T) {
		t.Parallel()
		s, cfg := begin(t, "wal", "lookup", "publish")
		s.exec(messagesRows)
		bridge := inprocess.Start(t, cfg)
		s.wantEffects(bridge, map[string]int{"SALES": 1, "MOVES": 4, "MARKS": 1, "BERTHS": 3}) // with the two markers of the snapshot

		ofBox := snapshot.Request{
			Conn: s.connect(), Source: "shop", Table: "public.piers", Box: []float64{11, 47, 15, 50},
			Timeout: testkit.Patience(timeout), Progress: func(changes.Run) {},
		}
		_, err := ofBox.Copy(t.Context())
		s.must(err)
		if n := strings.Count(s.text("BERTHS"), "Tidegate-Event-Type: existing"); n != 2 {
			t.Errorf("the pier is published %d times, want once more for the box that its assumed SRID puts it in", n)
		}
		s.stop(bridge)
	})

	t.Run("polling", func(t *testing.T) {
		t.Parallel()
		s, cfg := begin(t, "poll", "lookup", "")
		s.exec(messagesRows)
		bridge := inprocess.Start(t, cfg)
		s.wantEffects(bridge, map[string]int{"SALES": 1, "MOVES": 4, "MARKS": 1})
		s.stop(bridge)
	})
}

// wantEffects waits until some streams have their numbers of messages, and checks their effects.
func (s *scene) wantEffects(bridge *inprocess.Bridge, messages map[string]int) {
	s.Helper()
	texts := map[string]string{}
	for stream, n := range messages {
		bridge.Eventually(s.T, timeout, func() bool { return int(inprocess.Messages(s.T, s.js, stream)) >= n }, stream+" has its messages")
		texts[stream] = s.text(stream)
	}

	for _, e := range effects {
		if text, isUsed := texts[e.stream]; isUsed && !strings.Contains(text, e.text) {
			s.Fatalf("one of %s is ignored: stream %s lacks %q:\n%s", e.keys, e.stream, e.text, text)
		}
	}
	if strings.Contains(texts["BERTHS"], "east") {
		s.Fatal("tables[].only is ignored: the closed pier is published")
	}
}

func TestEveryKeyOfAnOutboxOrATableHasAnEffect(t *testing.T) {
	checked := []string{
		"tables[].only",   // in wantEffects
		"outboxes[].rows", // in start_test.go; the rest in rows_test.go
		"outboxes[].only", "outboxes[].order_by", "outboxes[].due", "outboxes[].time_zone",
		"outboxes[].published.column", "outboxes[].published.pending", "outboxes[].published.done", "outboxes[].published.at",
	}
	for _, e := range effects {
		list := "outboxes[]."
		if e.stream == "BERTHS" {
			list = "tables[]."
		}
		for key := range strings.FieldsSeq(e.keys) {
			checked = append(checked, list+key)
		}
	}

	for _, key := range config.Keys() {
		decides := strings.HasPrefix(key.Path, "outboxes[].") || strings.HasPrefix(key.Path, "tables[].")
		if decides && !slices.Contains(checked, key.Path) {
			t.Errorf("set %s in messagesConfig or jobsConfig, and check its effect", key.Path)
		}
	}
}
