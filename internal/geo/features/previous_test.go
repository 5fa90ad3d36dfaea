package features_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// featureMessage is a message of a feature outbox.
type featureMessage struct {
	subject, id string

	Action   string          `json:"action"`
	Key      json.RawMessage `json:"routing_key"`
	Geometry json.RawMessage `json:"geometry"`
	BBox     []float64       `json:"bbox"`
	Status   string          `json:"geometry_status"`
	Tiles    json.RawMessage `json:"tiles"`
	Previous *featureMessage `json:"previous"`
}

// messagesByFeature waits until the stream has n messages, and returns them by feature id.
func (s *featureEnv) messagesByFeature(t *testing.T, n uint64) map[string][]featureMessage {
	t.Helper()
	testkit.Eventually(t, 30*time.Second, func() bool { return inprocess.Messages(t, s.js, "OUTBOX") >= n }, "%d messages arrive", n)
	all := map[string][]featureMessage{}
	for _, m := range inprocess.Stored(t, s.js, ">") {
		one := featureMessage{subject: m.Subject(), id: m.Headers().Get(event.HeaderMsgID)}
		if err := json.Unmarshal(m.Data(), &one); err != nil {
			t.Fatalf("%v: %s", err, m.Data())
		}
		id := m.Headers().Get(event.HeaderAggregateID)
		all[id] = append(all[id], one)
	}
	return all
}

// centre returns the longitude of the feature's centre, "nowhere" if it has no geometry, or "-" if m is nil.
func (m *featureMessage) centre() string {
	switch {
	case m == nil:
		return "-"
	case m.BBox == nil:
		return "nowhere"
	}
	return fmt.Sprintf("%.0f", (m.BBox[0]+m.BBox[2])/2)
}

// featuresWithOldRows is partitionedFeatures with replica identity full: changes include the old row.
const (
	featuresWithOldRows = partitionedFeatures + replicaIdentityFull
	replicaIdentityFull = `ALTER TABLE features REPLICA IDENTITY FULL; ALTER TABLE features_1 REPLICA IDENTITY FULL; ALTER TABLE features_2 REPLICA IDENTITY FULL;`
)

const tiledOutbox = `- {table: public.feature_outbox, kind: feature, subject: "outbox.{h3}", geometry: wal, tiles: {zooms: [14], buffer: 0}, feature: {table: public.features}}`

func TestEventHasThePreviousPlaceOfItsFeature(t *testing.T) {
	t.Parallel()
	cases := []struct{ feature, sql, want string }{
		{"edit first", "SELECT edit(F, 2, at(2)); SELECT emit(F, 2)", "left 1>2 moved 1>2"},
		{"event first", "SELECT emit(F, 2); SELECT edit(F, 2, at(2))", "left 1>2 moved 1>2"},
		{"after each row", "UPDATE features SET version = 2, geom = at(2) WHERE id = F", "left 1>2 moved 1>2"},
		{"version changed later", "UPDATE features SET geom = at(2) WHERE id = F; UPDATE features SET version = 2 WHERE id = F; SELECT emit(F, 2)", "left 1>2 moved 1>2"},
		{"moved twice, one event", "SELECT edit(F, 2, at(2)); SELECT edit(F, 3, at(3)), emit(F, 3)", "left 1>3 moved 1>3"},
		{"twice", "SELECT edit(F, 2, at(2)), emit(F, 2); SELECT edit(F, 3, at(3)), emit(F, 3)", "left 1>2 moved 1>2 left 2>3 moved 2>3"},
		{"one version twice", "SELECT edit(F, 2, at(2)), emit(F, 2); SELECT edit(F, 2, at(3)), emit(F, 2)", "left 1>2 moved 1>2 left 2>3 moved 2>3"},
		{"event completed later", "SELECT emit(F, 0), edit(F, 2, at(2)); UPDATE feature_outbox SET feature_version = 2 WHERE feature_id = F", "left 1>2 moved 1>2"},
		{"savepoint", "SAVEPOINT s; SELECT edit(F, 2, at(66)), emit(F, 2); ROLLBACK TO s; SELECT edit(F, 2, at(2)), emit(F, 2)", "left 1>2 moved 1>2"},
		{"another partition", "UPDATE features SET region = 2, version = 2, geom = at(2) WHERE id = F; SELECT emit(F, 2)", "left 1>2 moved 1>2"},
		{"only the version", "UPDATE features SET version = 2 WHERE id = F; SELECT emit(F, 2)", "moved ->1"},
		{"deleted", "DELETE FROM features WHERE id = F; SELECT emit(F, 2)", "moved 1>nowhere"},
		{"deleted after the event", "SELECT emit(F, 2); DELETE FROM features WHERE id = F", "moved 1>nowhere"},
		{"geometry removed", "SELECT edit(F, 2, NULL), emit(F, 2)", "moved 1>nowhere"},
		{"large", "SELECT edit(F, 2, large(2)), emit(F, 2); COMMIT; BEGIN; SELECT edit(F, 3, large(3)), emit(F, 3)", "left 1>2 moved 1>2 left 2>3 moved 2>3"},
		{"large, unchanged", "SELECT edit(F, 2, large(2)), emit(F, 2); COMMIT; BEGIN; UPDATE features SET version = 3 WHERE id = F; SELECT emit(F, 3)", "left 1>2 moved 1>2 moved ->2"},
	}
	s := newFeatureEnv(t, featuresWithOldRows, tiledOutbox)
	b := s.run(t)
	var n uint64
	for _, tc := range cases {
		quoted := "'" + tc.feature + "'"
		testkit.Exec(t, s.url, "BEGIN; INSERT INTO features VALUES ("+quoted+", 1, 1, at(1)); COMMIT; BEGIN; "+regexp.MustCompile(`\bF\b`).ReplaceAllLiteralString(tc.sql, quoted)+"; COMMIT")
		n += uint64(strings.Count(tc.want, ">"))
	}
	all := s.messagesByFeature(t, n)
	for _, tc := range cases {
		var got []string
		for _, m := range all[tc.feature] {
			got = append(got, m.Action+" "+m.Previous.centre()+">"+m.centre())
		}
		if text := strings.Join(got, " "); text != tc.want {
			t.Errorf("%s: %s, want %s", tc.feature, text, tc.want)
		}
	}
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}

// The transaction changes far more than the bridge keeps, but each event follows its change soon enough.
func TestEachMoveOfALargeTransactionLeavesItsOldArea(t *testing.T) {
	t.Parallel()
	const moves = 100
	s := newFeatureEnv(t, featuresWithOldRows, tiledOutbox+"\npublish: {max_in_flight_bytes: 16MiB}")
	testkit.Exec(t, s.url, fmt.Sprintf("INSERT INTO features SELECT n, 1, 1, large(1) FROM generate_series(1, %d) n", moves))
	s.run(t)
	testkit.Exec(t, s.url, "SELECT edit(id, 2, large(2)), emit(id, 2) FROM features")
	testkit.Eventually(t, time.Minute, func() bool { return len(s.messagesByFeature(t, moves)) == moves }, "each feature has a message")
	for feature, messages := range s.messagesByFeature(t, moves) {
		if first := messages[0]; first.Action != "left" || first.Previous.centre() != "1" {
			t.Fatalf("feature %s begins with %s from %s", feature, first.Action, first.Previous.centre())
		}
	}
}

// The outbox has no column with the previous place. The stream is full after the first message of the move, and the bridge is restarted
// before the second.
func TestMoveIsPublishedOnceToBothAreas(t *testing.T) {
	t.Parallel()
	const (
		berlin, paris = "outbox.15.4.3.5.2.2.1.1.0", "outbox.15.6.6.4.3.1.4.2.2"
		id            = "app/public.feature_outbox/"
	)
	s := newFeatureEnv(t, partitionedFeatures, tiledOutbox)
	b := s.run(t)
	testkit.Exec(t, s.url, "BEGIN; INSERT INTO features VALUES ('1', 1, 1, 'SRID=4326;POINT(13.405 52.525)'); SELECT emit('1', 1); COMMIT")
	s.messagesByFeature(t, 1)
	testkit.Exec(t, s.url, replicaIdentityFull) // while the bridge is running
	s.setMaxMsgs(t, 2)
	testkit.Exec(t, s.url, "BEGIN; SELECT edit('1', 2, 'SRID=4326;POINT(2.35 48.85)'), emit('1', 2); COMMIT")
	s.messagesByFeature(t, 2)
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
	testkit.AwaitForgottenIDs(t, s.js, "OUTBOX")
	s.setMaxMsgs(t, -1)
	b = s.run(t)
	testkit.Exec(t, s.url, "BEGIN; DELETE FROM features; SELECT emit('1', 3); COMMIT")
	all := s.messagesByFeature(t, 4)["1"]
	const both = "[[14,8298,5637],[14,8802,5372]]"
	for i, want := range []featureMessage{
		{subject: berlin, id: id + "1", Action: "moved", Tiles: json.RawMessage("[[14,8802,5372]]")},
		{subject: berlin, id: id + "2;left", Action: "left", Tiles: json.RawMessage(both)},
		{subject: paris, id: id + "2", Action: "moved", Tiles: json.RawMessage(both)},
		{subject: paris, id: id + "3", Action: "moved", Tiles: json.RawMessage("[[14,8298,5637]]")},
	} {
		if got := all[i]; got.subject != want.subject || creationTime.ReplaceAllString(got.id, "") != want.id || got.Action != want.Action || !bytes.Equal(got.Tiles, want.Tiles) {
			t.Errorf("message %d: %s %s %s %s", i+1, got.subject, got.id, got.Action, got.Tiles)
		}
	}
	if len(all) != 4 {
		t.Errorf("%d messages", len(all))
	}
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}

// creationTime matches the part of a message id that holds the row's creation time.
var creationTime = regexp.MustCompile(`@\d+`)

// setMaxMsgs limits the number of messages in the stream. Further messages are refused.
func (s *featureEnv) setMaxMsgs(t *testing.T, messages int64) {
	t.Helper()
	st, err := s.js.Stream(t.Context(), "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	c := st.CachedInfo().Config
	c.MaxMsgs, c.Discard = messages, jetstream.DiscardNew
	if _, err := s.js.UpdateStream(t.Context(), c); err != nil {
		t.Fatal(err)
	}
}

func TestPreviousGeometryEqualsThePublishedOne(t *testing.T) {
	t.Parallel()
	s := newFeatureEnv(t, lookupAndWALTables+"ALTER TABLE features REPLICA IDENTITY FULL",
		`- {table: public.wal_geom, kind: feature, subject: "outbox.{h3}", geometry: wal, feature: {table: public.features}}`)
	b := s.run(t)
	file, err := os.ReadFile("../../geometry/testdata/geometries.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	var (
		sql strings.Builder
		n   uint64
	)
	for line := range bytes.Lines(file) {
		var c struct {
			ID, EWKT string
			SQL      string `json:"sql_expr"`
			Column   string `json:"column_type"`
		}
		if err := json.Unmarshal(line, &c); err != nil {
			t.Fatal(err)
		}
		if c.SQL == "" {
			c.SQL = "'" + c.EWKT + "'"
		}
		if strings.HasPrefix(c.Column, "geom") {
			fmt.Fprintf(&sql, `INSERT INTO features (id, version, geom) VALUES ('%[1]s', 1, %[2]s);
				INSERT INTO wal_geom (feature_id, feature_version, event_type) VALUES ('%[1]s', 1, 'created');`, c.ID, c.SQL)
			n++
		}
	}
	testkit.Exec(t, s.url, sql.String())
	testkit.Exec(t, s.url, `BEGIN; UPDATE features SET version = 2, geom = 'SRID=4326;POINT(-123.456 -45.678)';
		INSERT INTO wal_geom (feature_id, feature_version, event_type) SELECT id, 2, 'moved' FROM features; COMMIT`)
	var all map[string][]featureMessage
	testkit.Eventually(t, 30*time.Second, func() bool {
		all = s.messagesByFeature(t, 2*n)
		moved := 0
		for _, m := range all {
			if m[len(m)-1].Action == "moved" {
				moved++
			}
		}
		return moved == int(n)
	}, "every move arrives")
	for id, m := range all {
		was, now := m[0], m[len(m)-1]
		if now.Previous == nil {
			t.Errorf("%s: no previous geometry; it was %.300s", id, was.Geometry)
			continue
		}
		if p := now.Previous; !bytes.Equal(p.Geometry, was.Geometry) || !bytes.Equal(p.Key, was.Key) || fmt.Sprint(p.BBox) != fmt.Sprint(was.BBox) {
			t.Errorf("%s:\nwas    %s %v %.1000s\nbefore %s %v %.1000s", id, was.Key, was.BBox, was.Geometry, p.Key, p.BBox, p.Geometry)
		}
		if left := m[1]; len(m) == 3 && (left.Action != "left" || left.subject != was.subject) || len(m) == 2 && was.BBox != nil && !bytes.Equal(was.Key, []byte("null")) {
			t.Errorf("%s: %d messages, the second is %s to %s, and it was at %s", id, len(m), left.Action, left.subject, was.subject)
		}
	}
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}
