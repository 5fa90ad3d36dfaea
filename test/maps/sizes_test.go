package maps_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// unevenConfig has so little memory that most look-ups end before their last row.
const unevenConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
slot: {snapshot: publish}
publish: {max_in_flight_bytes: 2MiB, max_row: 1MiB}
outboxes: [{table: public.feature_outbox, kind: feature, feature: {table: public.layer}}]
`

// unevenLayer has a ring of 4 n² + 1 vertices as feature n. Each query of the view takes so many seconds.
const unevenLayer = `INSERT INTO features (id, geom) SELECT n, ST_Buffer(ST_Point(n, 50, 4326), 0.1, n * n) FROM generate_series(1, 25) n;
	CREATE VIEW layer AS SELECT * FROM features WHERE (SELECT pg_sleep(%d)) IS NOT NULL`

// editUneven writes $1 events for the first $2 features, in a fixed order that looks random.
const editUneven = `INSERT INTO feature_outbox (feature_id, feature_version, event_type)
	SELECT 1 + (hashint4(n) & 1023) % $2::int, 1, 'changed' FROM generate_series(1, $1::int) n`

func newUneven(t *testing.T, mode env.Mode, seconds int) *env.System {
	t.Helper()
	o := env.Options{Mode: mode, Config: unevenConfig, Setup: fmt.Sprintf(unevenLayer, seconds), Table: audit.FeatureOutbox(env.Source)}
	o.Table.Collection = "layer"
	o.Migrations.CreatePostGIS = true
	return env.New(t, o)
}

func TestUnevenGeometriesArriveOnEveryPath(t *testing.T) {
	t.Parallel()
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := newUneven(t, mode, 0)
			testkit.Exec(t, s.URL, editUneven, 150, 25)
			bridge := s.Start(t)
			testkit.Exec(t, s.URL, editUneven, 150, 25)
			wantOwnGeometries(t, s)
			s.AwaitConfirmed(t, patience)
			env.Stop(t, bridge)

			if err := s.JS.DeleteStream(t.Context(), env.Stream); err != nil {
				t.Fatal(err)
			}
			if code, out := s.Program.Run(t, patience, testkit.Call{Args: []string{"recover", "--yes"}, Config: s.Config}); code != 0 {
				t.Fatalf("recover ends with %d:\n%s", code, out)
			}
			wantOwnGeometries(t, s)
		})
	}
}

// TestSlowLookupsEndNoSession has queries that outlast publish.ack_timeout, and together the time of a polled batch.
func TestSlowLookupsEndNoSession(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := newUneven(t, mode, 6)
			bridge := s.Start(t)
			testkit.Exec(t, s.URL, editUneven, 150, 3)
			wantOwnGeometries(t, s)
			if log := bridge.Log(); !strings.Contains(log, "PostGIS is slow") || strings.Contains(log, "session failed") {
				t.Errorf("want a warning about PostGIS, and no failure:\n%s", log)
			}
		})
	}
}

// wantOwnGeometries checks that every row is stored once and in order, with the valid ring of its own feature.
func wantOwnGeometries(t *testing.T, s *env.System) {
	t.Helper()
	report := testkit.AllStored(t, patience, s.URL, s.NATS, env.Stream, s.Table)
	stream, err := s.JS.Stream(t.Context(), env.Stream)
	if err != nil {
		t.Fatal(err)
	}

	for i := range uint64(report.Stored) {
		m, err := stream.GetMsg(t.Context(), stream.CachedInfo().State.FirstSeq+i)
		if err != nil {
			t.Fatal(err)
		}
		var body struct {
			N        int `json:"feature_id,string"`
			Valid    bool
			Geometry struct{ Coordinates [1][]json.RawMessage }
		}
		err = json.Unmarshal(m.Data, &body)
		if vertices := len(body.Geometry.Coordinates[0]); err != nil || !body.Valid || vertices != 4*body.N*body.N+1 {
			t.Fatalf("feature %d has %d vertices, and is valid: %t; %v", body.N, vertices, body.Valid, err)
		}
	}
}
