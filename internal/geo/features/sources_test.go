package features_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/migrations"
)

// lookupAndWALTables has two outboxes for each geometry column: one looks the geometry up, the other gets it from the WAL.
const lookupAndWALTables = `
CREATE TABLE features (id text PRIMARY KEY, version int, geom geometry, geog geography);
CREATE TABLE lookup_geom (id bigint PRIMARY KEY GENERATED ALWAYS AS IDENTITY (CACHE 1), feature_id text, feature_version int, event_type text,
	routing_key text, schema_version int, created_at timestamptz DEFAULT '2026-11-30');
CREATE TABLE lookup_geog (LIKE lookup_geom INCLUDING ALL);
CREATE TABLE wal_geom (LIKE lookup_geom INCLUDING ALL);
CREATE TABLE wal_geog (LIKE lookup_geom INCLUDING ALL);
`

const lookupAndWALOutboxes = `
- {table: public.lookup_geom, kind: feature, subject: "outbox.lookup.{feature_id}.{h3}", feature: {table: public.features}}
- {table: public.wal_geom, kind: feature, subject: "outbox.wal.{feature_id}.{h3}", geometry: wal, feature: {table: public.features}}
- {table: public.lookup_geog, kind: feature, subject: "outbox.lookup.{feature_id}.{h3}", feature: {table: public.features, geometry: geog}}
- {table: public.wal_geog, kind: feature, subject: "outbox.wal.{feature_id}.{h3}", geometry: wal, feature: {table: public.features, geometry: geog}}
`

// When the WAL outboxes are published, the features have no geometry any more, so it must come from the WAL. Then these messages are
// deleted from the stream, and a repair publishes them again from the tables.
func TestGeometryIsTheSameFromWALLookupAndRepair(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := newFeatureEnv(t, lookupAndWALTables, lookupAndWALOutboxes)
	if err := s.run(t).End(t); err != nil {
		t.Fatal(err)
	}
	insertWAL, insertLookup, n := references(t)
	testkit.Exec(t, s.url, insertWAL)
	testkit.Exec(t, s.url, "CREATE TABLE saved AS SELECT * FROM features; UPDATE features SET version = 2, geom = NULL, geog = NULL")
	b := s.run(t)
	testkit.Eventually(t, 30*time.Second, func() bool { return inprocess.Messages(t, s.js, "OUTBOX") == n }, "%d events with geometry from the WAL are stored", n)
	testkit.Exec(t, s.url, "UPDATE features f SET version = 1, geom = k.geom, geog = k.geog FROM saved k WHERE k.id = f.id; "+insertLookup)
	testkit.Eventually(t, 30*time.Second, func() bool { return inprocess.Messages(t, s.js, "OUTBOX") == 2*n }, "%d events are stored", 2*n)
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
	fromWAL, lookedUp := s.bodies(t, "outbox.wal."), s.bodies(t, "outbox.lookup.")
	s.deleteMessages(t, "outbox.wal.>")
	if published := s.repair(t); published != int64(n)-1 {
		t.Errorf("the repair published %d of %d events", published, n)
	}
	repaired := s.bodies(t, "outbox.wal.")
	if len(fromWAL) != int(n) || len(lookedUp) != int(n) || len(repaired) != int(n) {
		t.Fatalf("%d events from the WAL, %d looked up and %d repaired, want %d of each", len(fromWAL), len(lookedUp), len(repaired), n)
	}
	for subject, body := range lookedUp {
		if fromWAL[subject] != body || repaired[subject] != body {
			t.Errorf("%s\nfrom the WAL %.2000s\nlooked up    %.2000s\nrepaired     %.2000s", subject, fromWAL[subject], body, repaired[subject])
		}
	}
}

// references returns SQL that creates the n reference features with an event for each in the WAL outboxes, and SQL that inserts
// the same events into the look-up outboxes.
func references(t *testing.T) (insertWAL, insertLookup string, n uint64) {
	t.Helper()
	file, err := os.ReadFile("../../geometry/testdata/geometries.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	var first, second strings.Builder
	for line := range bytes.Lines(file) {
		var c struct {
			ID     string
			EWKT   string
			SQL    string `json:"sql_expr"`
			Column string `json:"column_type"`
		}
		if err := json.Unmarshal(line, &c); err != nil {
			t.Fatal(err)
		}
		value, column := c.SQL, c.Column[:4]
		if value == "" {
			value = "'" + c.EWKT + "'"
		}

		first.WriteString("INSERT INTO features (id, version, " + column + ") VALUES ('" + c.ID + "', 1, " + value + ");\n")
		row := "_" + column + " (feature_id, feature_version, event_type) VALUES ('" + c.ID + "', 1, 'created');\n"
		first.WriteString("INSERT INTO wal" + row)
		second.WriteString("INSERT INTO lookup" + row)
		n++
	}
	return first.String(), second.String(), n
}

// deleteMessages deletes messages, but never the first one of the stream: the stream would look purged, and the bridge would end.
func (s *featureEnv) deleteMessages(t *testing.T, subjects string) {
	t.Helper()
	stream, err := s.js.Stream(t.Context(), "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	for seq := uint64(2); seq <= stream.CachedInfo().State.LastSeq; seq++ {
		m, err := stream.GetMsg(t.Context(), seq)
		if err == nil && strings.HasPrefix(m.Subject, strings.TrimSuffix(subjects, ">")) {
			err = stream.DeleteMsg(t.Context(), seq)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// repair does what `tidegate verify --repair --all` does, as the owner of the tables, and returns the number of published rows.
func (s *featureEnv) repair(t *testing.T) int64 {
	t.Helper()
	if _, err := migrations.Up(t.Context(), s.url, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	s.cfg.Postgres.URL = s.url
	running := s.run(t)
	v, err := verify.New(s.cfg, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err != nil {
		t.Fatal(err)
	}
	defer v.Close()
	r, err := v.Repair(t.Context(), repair.Chosen, verify.RepairOptions{
		Options: verify.Options{Window: missing.Window{All: true}, Timeout: time.Minute}, Late: "repair",
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(r.Close(), running.End(t)); err != nil {
		t.Fatal(err)
	}
	return r.Published.Rows
}

// bodies returns the bodies of messages whose subject has a prefix, by the rest of the subject.
func (s *featureEnv) bodies(t *testing.T, prefix string) map[string]string {
	t.Helper()
	all := map[string]string{}
	for _, m := range inprocess.Stored(t, s.js, ">") {
		if rest, is := strings.CutPrefix(m.Subject(), prefix); is {
			all[rest] = string(m.Data())
		}
	}
	return all
}
