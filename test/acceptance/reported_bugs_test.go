package acceptance_test

import (
	"encoding/hex"
	"encoding/json"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// Each case has the input of a bug report in another project, and the messages that are correct for it.
func TestBugsReportedInOtherProjectsDoNotOccur(t *testing.T) {
	t.Parallel()
	checks := map[string]func(*testing.T, *reportedBug){
		"A05": unusualGeometries,
		"A07": tooLargeGeometry,
		"A09": commitNotYetVisible,
		"A11": deletedFeature,
		"A27": nanCoordinate,
		"A29": hugeElementCount,
		"A32": movedFeature,
		"A37": idsWithSpecialCharacters,
	}
	cases := reportedBugs(t)
	if len(cases) != len(checks) {
		t.Errorf("there are %d checks for %d cases", len(checks), len(cases))
	}
	for _, c := range cases {
		t.Run(c.ID+" "+c.Symptom, func(t *testing.T) {
			t.Parallel()
			checks[c.ID](t, c)
		})
	}
}

// One more feature is older than the slot.
func unusualGeometries(t *testing.T, c *reportedBug) {
	s := featureSystem(t)
	s.createFeature(t, "older", "'"+berlin+"'")
	p := s.startWith(t, publishOlder)
	for i, geometry := range c.Input.Batch {
		sql := "NULL"
		switch {
		case geometry != nil && *geometry == "NAN":
			sql = "ST_SetSRID(ST_MakePoint('NaN'::float8, 1), 4326)"
		case geometry != nil:
			sql = "'" + *geometry + "'::geometry"
		}
		s.createFeature(t, strconv.Itoa(i+1), sql)
	}
	published, err := expected[json.Number](t, c, "published").Int64()
	if err != nil {
		t.Fatal(err)
	}
	stored, bodies := s.featureEvents(t, p, 1+int(published))
	ids := s.featureIDs(t)
	for i, status := range []string{"ok", "ok", "null", "ok", "ok", "invalid_coordinates", "ok"} {
		wantHeader(t, stored[i], event.HeaderID, ids[i])
		wantMember(t, bodies[i], "geometry_status", `"`+status+`"`)
	}
	wantMessage(t, stored[published], bodies[published], expected[map[string]any](t, c, "last"))
}

func tooLargeGeometry(t *testing.T, c *reportedBug) {
	s := featureSystem(t)
	if limit := s.js.Conn().MaxPayload(); limit != c.Config.MaxPayload {
		t.Fatalf("max_payload is %d bytes, and the case needs %d", limit, c.Config.MaxPayload)
	}
	p := s.start(t)
	s.createFeature(t, "1", c.Input.SQL)
	s.createFeature(t, "2", "'"+c.Input.Then+"'")
	expected[string](t, c, "next_event")
	stored, bodies := s.featureEvents(t, p, 2)
	wantMessage(t, stored[0], bodies[0], c.Expect)
	wantMember(t, bodies[1], "geometry_status", `"ok"`)
}

func commitNotYetVisible(t *testing.T, c *reportedBug) {
	s := featureSystemOn(t, testkit.Postgres(t))
	p := s.launch(t, change{"TIDEGATE_HTTP_READY_GRACE": "100ms"})
	p.WaitLog(t, 30*time.Second, `"msg":"streaming"`)
	s.createFeature(t, "1", "'"+berlin+"'")
	s.awaitMessages(t, 1)
	testkit.SynchronousStandby(t, s.url, "nosuch")
	committed := s.blockCommits(t, `UPDATE features SET geom = 'SRID=4326;POINT(2.35 48.85)', version = 2 WHERE id = '1';
		INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES ('1', 2, 'moved');
		INSERT INTO features (id, geom) VALUES ('77', 'SRID=4326;POINT(1 1)');
		INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES ('77', 1, 'created')`)
	s.awaitReportedWait(t, p)
	s.awaitMessages(t, 1)
	testkit.SynchronousStandby(t, s.url, "")
	if err := <-committed; err != nil {
		t.Fatal(err)
	}
	stored, bodies := s.featureEvents(t, p, 3)
	for i, expect := range expected[[]any](t, c, "after") {
		wantMessage(t, stored[1+i], bodies[1+i], expect.(map[string]any))
		wantMember(t, bodies[1+i], "geometry_status", `"ok"`)
	}
}

// The bridge is stopped until the feature has been deleted.
func deletedFeature(t *testing.T, c *reportedBug) {
	s := featureSystem(t)
	stop(t, s.startWith(t, skipOlder))
	const insert = "INSERT INTO feature_outbox (feature_id, feature_version, event_type, routing_key) VALUES ('2', %d, '%s', '" + berlinCell + "');"
	testkit.Exec(t, s.url, "INSERT INTO features (id, geom) VALUES ('2', '"+berlin+"');"+fmt.Sprintf(insert, 1, "created"))
	testkit.Exec(t, s.url, fmt.Sprintf(insert, 2, "retired")+"DELETE FROM features WHERE id = '2'")
	stored, bodies := s.featureEvents(t, s.start(t), 2)
	for i, expect := range expected[[]any](t, c, "events") {
		wantMessage(t, stored[i], bodies[i], expect.(map[string]any))
		wantMessage(t, stored[i], bodies[i], map[string]any{"geometry_version": nil, "cell": berlinCell, "subject_tokens": berlinTokens})
	}
}

func nanCoordinate(t *testing.T, c *reportedBug) {
	s := featureSystem(t)
	p := s.start(t)
	s.createFeature(t, "1", c.Input.SQL)
	stored, bodies := s.featureEvents(t, p, 1)
	wantMessage(t, stored[0], bodies[0], c.Expect)
}

// PostGIS does not store such bytes, so only the decoder is tested.
func hugeElementCount(t *testing.T, c *reportedBug) {
	ewkb, err := hex.DecodeString(c.Input.Hex)
	if err != nil {
		t.Fatal(err)
	}
	most, err := expected[json.Number](t, c, "rss_growth_mb_max").Int64()
	if err != nil {
		t.Fatal(err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if err := geometry.Encode(&geometry.Feature{}, ewkb, geometry.Options{}); err == nil {
		t.Error("invalid EWKB was accepted")
	}
	runtime.ReadMemStats(&after)
	if took := after.TotalAlloc - before.TotalAlloc; took > uint64(most)<<20 {
		t.Errorf("%d bytes took %d of memory", len(ewkb), took)
	}
}

func movedFeature(t *testing.T, c *reportedBug) {
	s := featureSystem(t)
	s.config = strings.Replace(s.config, "kind: feature", fmt.Sprintf("kind: feature\n    geometry: wal\n    tiles: {zooms: %d, buffer: 0}", c.Config.TilesZoom), 1)
	s.grant(t, nil)
	testkit.Exec(t, s.url, "ALTER TABLE features REPLICA IDENTITY FULL")
	p := s.start(t)
	s.createFeature(t, "1", "'"+berlin+"'")
	s.awaitMessages(t, 1)
	testkit.Exec(t, s.url, `UPDATE features SET geom = 'SRID=4326;POINT(2.35 48.85)', version = 2;
		INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES ('1', 2, 'moved')`)
	cell, areas := expected[string](t, c, "previous_cell"), expected[[]any](t, c, "subjects_end_with")
	c.Expect["tiles"] = expected[[]any](t, c, "tiles_z14")
	stored, bodies := s.featureEvents(t, p, 3)
	for i := range 2 {
		if before, ok := bodies[1+i]["previous"].(map[string]any); !ok || before["routing_key"] != cell {
			t.Errorf("previous is %v", bodies[1+i]["previous"])
		}
		wantMessage(t, stored[1+i], bodies[1+i], c.Expect)
	}
	moved := s.featureIDs(t)[1]
	for i, id := range []string{moved, moved + ";left"} {
		if received := s.receive(t, "geo.*.*.*."+areas[i].(string)); !slices.Contains(received, id) {
			t.Errorf("a subscriber of %s received %q", areas[i], received)
		}
	}
}

// A token may contain other characters than the report asks for, because the id can be decoded from it.
func idsWithSpecialCharacters(t *testing.T, c *reportedBug) {
	s := featureSystem(t)
	ids := c.Input.FeatureIDs
	p := s.start(t)
	for _, id := range ids {
		s.createFeature(t, id, "'"+berlin+"'")
	}
	stored, bodies := s.featureEvents(t, p, len(ids))
	for i, id := range ids {
		rest, ok := strings.CutSuffix(stored[i].Subject, ".created."+berlinTokens)
		if !ok {
			t.Errorf("subject %s", stored[i].Subject)
		}
		wantToken(t, rest, 2, id)
		wantHeader(t, stored[i], event.HeaderAggregateID, id)
		if got := bodies[i]["feature_id"]; got != id {
			t.Errorf("feature_id is %#v, not %q", got, id)
		}
	}
}
