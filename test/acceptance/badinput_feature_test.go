package acceptance_test

import (
	"encoding/json"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

const featureConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
slot: {name: {{.Slot}}, publication: {{.Slot}}}
streams: [{name: GEO, duplicate_window: 2s}]
outboxes:
  - table: public.feature_outbox
    kind: feature
    stream: GEO
    subject: "geo.{collection}.{feature_id}.{event_type}.{h3}"
    feature: {table: public.features}
nats: {url: "{{.NATS}}"}
`

// featureSystem starts a shared system with a feature outbox. The ids of features are text, and any geometry is allowed.
func featureSystem(t *testing.T) *system {
	t.Helper()
	return featureSystemOn(t, testkit.SharedPostgres(t))
}

func featureSystemOn(t *testing.T, pg *testkit.PG) *system {
	t.Helper()
	return featureSystemIn(t, pg, pg.Database(t))
}

func featureSystemIn(t *testing.T, pg *testkit.PG, url string) *system {
	t.Helper()
	s := &system{pg: pg, url: url, nats: testkit.NATS(t, leastprivilege.NATS(t, featureConfig)), bin: testkit.Binary(t)}
	s.js = s.nats.JetStream(t)
	if code, output := s.bin.Run(t, 20*time.Second, testkit.Call{Args: []string{"migrate", "up", "--url", s.url}}); code != 0 {
		t.Fatalf("migrate up ended with %d: %s", code, output)
	}
	testkit.Exec(t, s.url, `ALTER TABLE features ALTER COLUMN geom TYPE geometry, ALTER COLUMN id DROP IDENTITY; ALTER TABLE features ALTER COLUMN id TYPE text;
		ALTER TABLE feature_outbox ALTER COLUMN feature_id TYPE text`)
	s.createRole(t, featureConfig)
	return s
}

// createFeature commits a feature of version 1 and its outbox row. geometry is a SQL expression.
func (s *system) createFeature(t *testing.T, id, geometry string) {
	t.Helper()
	quoted := "'" + strings.ReplaceAll(id, "'", "''") + "'"
	testkit.Exec(t, s.url, "INSERT INTO features (id, geom) VALUES ("+quoted+", "+geometry+"); INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES ("+quoted+", 1, 'created')")
}

// featureIDs returns the ids of the outbox rows in the order of their inserts.
func (s *system) featureIDs(t *testing.T) []string {
	t.Helper()
	return testkit.Column[string](t, s.url, "SELECT id::text FROM feature_outbox ORDER BY seq")
}

// featureEvents waits until n events are stored and the last one is confirmed, stops the bridge, and returns the events with their
// bodies.
func (s *system) featureEvents(t *testing.T, p *testkit.Process, n int) (stored []message, bodies []map[string]any) {
	t.Helper()
	testkit.AllStored(t, 30*time.Second, s.url, s.nats, "GEO", audit.FeatureOutbox("app"))
	stored = s.readStream(t, "GEO")
	if len(stored) != n {
		t.Fatalf("%d events are stored, not %d", len(stored), n)
	}
	last, err := event.ParsePosition(strings.TrimPrefix(stored[n-1].header(event.HeaderPosition), "app/"))
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 20*time.Second, func() bool { return s.confirmedSlot(t) > last.Commit }, "what is stored is confirmed")
	stop(t, p)
	for _, m := range stored {
		body := map[string]any{}
		decoder := json.NewDecoder(strings.NewReader(string(m.Data)))
		decoder.UseNumber()
		if err := decoder.Decode(&body); err != nil || !json.Valid(m.Data) {
			t.Fatalf("the body of %s is no JSON: %v: %s", m.Subject, err, m.Data)
		}
		bodies = append(bodies, body)
	}
	return stored, bodies
}

func wantMember(t *testing.T, body map[string]any, name, want string) {
	t.Helper()
	got, err := json.Marshal(body[name])
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("feature %v: %s is %s, not %s", body["feature_id"], name, got, want)
	}
}

// TestNonCellRoutingKeyIsKeptBesideTheComputedCell checks that {routing_key} has the row's text, and {h3} the geometry's cell.
func TestNonCellRoutingKeyIsKeptBesideTheComputedCell(t *testing.T) {
	t.Parallel()
	s := featureSystem(t)
	s.config = strings.Replace(s.config, "{feature_id}.{event_type}.{h3}", "{routing_key}.{h3}", 1)
	p := s.start(t)
	keys := []string{"berlin mitte", "ffffffffffffffff", "881f1d4891ffff*", "", "881f1d4891fffff"}
	for i, key := range keys {
		testkit.Exec(t, s.url, "INSERT INTO features (id, geom) VALUES ('"+strconv.Itoa(i)+"', 'SRID=4326;POINT(13.405 52.525)'); INSERT INTO feature_outbox (feature_id, feature_version, event_type, routing_key) VALUES ('"+strconv.Itoa(i)+"', 1, 'created', '"+key+"')")
	}
	stored, bodies := s.featureEvents(t, p, len(keys))
	for i, token := range []string{"berlin%20mitte", "ffffffffffffffff", "881f1d4891ffff%2A", "881f1d4891fffff", "881f1d4891fffff"} {
		if want := "geo.features." + token + ".15.4.3.5.2.2.1.1.0"; stored[i].Subject != want {
			t.Errorf("subject %s, want %s", stored[i].Subject, want)
		}
		if key := keys[i]; key != "" {
			wantMember(t, bodies[i], "routing_key", `"`+key+`"`)
		}
	}
}

// TestRowsHiddenByRowSecurityAreNotTreatedAsDeleted uses a role that may read the tables, but whose policies hide some rows. Neither a
// hidden feature nor a hidden row that is older than the slot may be treated as missing.
func TestRowsHiddenByRowSecurityAreNotTreatedAsDeleted(t *testing.T) {
	t.Parallel()
	s := featureSystem(t)
	s.role.Expect("row-level security")
	testkit.Exec(t, s.url, `ALTER TABLE features ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON features USING (id <> 'hidden');
		ALTER TABLE feature_outbox ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON feature_outbox USING (feature_id <> 'hidden')`)
	s.createFeature(t, "hidden", "'SRID=4326;POINT(13.405 52.525)'::geometry")
	for _, c := range []change{nil, publishOlder} {
		s.wantRefusal(t, c, refusal{exitcode.Postgres, []string{"feature_outbox", "row-level security"}, "BYPASSRLS"})
	}
	p := s.startWith(t, skipOlder)
	p.WaitReady(t, 20*time.Second)
	s.createFeature(t, "hidden, too", "'SRID=4326;POINT(13.405 52.525)'::geometry")
	p.WaitLog(t, 20*time.Second, "BYPASSRLS") // a running bridge waits for the privilege
	stop(t, p)
	s.wantRefusal(t, skipOlder, refusal{exitcode.Postgres, []string{"features", "row-level security"}, "BYPASSRLS"})
	if stored := s.readStream(t, "GEO"); len(stored) != 0 {
		t.Fatalf("%d events are stored, the first of them as %s", len(stored), stored[0].Data)
	}
	direct := s.config
	testkit.Exec(t, s.url, "CREATE VIEW all_features AS SELECT * FROM features")
	s.config = strings.Replace(direct, "{table: public.features}", "{table: public.all_features, collection: features}", 1)
	s.grant(t, nil)
	s.wantFeature(t, 1)
	s.createFeature(t, "hidden as well", "'SRID=4326;POINT(13.405 52.525)'::geometry")
	s.config = direct
	testkit.Exec(t, s.url, "ALTER ROLE "+s.role.Name+" BYPASSRLS")
	s.wantFeature(t, 2)
}

// wantFeature runs the bridge until the n-th event is stored, and checks that it has its geometry.
func (s *system) wantFeature(t *testing.T, n int) {
	t.Helper()
	p := s.start(t)
	testkit.Eventually(t, 20*time.Second, func() bool { return len(s.readStream(t, "GEO")) == n }, "event %d is stored", n)
	stop(t, p)
	if body := string(s.readStream(t, "GEO")[n-1].Data); !contains(body, `"geometry_status":"ok"`) {
		t.Errorf("event %d is %s", n, body)
	}
}

// TestUnreadableFeatureTableStopsTheBridge checks that no event is published without the geometry that it should have.
func TestUnreadableFeatureTableStopsTheBridge(t *testing.T) {
	t.Parallel()
	s := featureSystem(t)
	role := s.slot(t) + "_role"
	testkit.Exec(t, s.url, "CREATE ROLE "+role+" LOGIN REPLICATION")
	p := s.start(t)
	s.createFeature(t, "0", "NULL")
	testkit.AllStored(t, 20*time.Second, s.url, s.nats, "GEO", audit.FeatureOutbox("app"))
	stop(t, p)
	s.createFeature(t, "1", "'SRID=4326;POINT(13.405 52.525)'::geometry")
	features := func(text string) change {
		return outboxes(`[{"table": "public.feature_outbox", "kind": "feature", "stream": "GEO", "subject": "geo.{feature_id}.{h3}.x", "feature": ` + text + `}]`)
	}
	asRole := change{"TIDEGATE_POSTGRES_URL": altered(t, s.url, func(u *url.URL) { u.User = url.User(role) })}
	for name, tc := range map[string]struct {
		change change
		want   refusal
	}{
		"missing table":       {features(`{"table": "public.featurs"}`), refusal{exitcode.Drift, []string{"public.featurs"}, "feature.table"}},
		"missing geometry":    {features(`{"table": "public.features", "geometry": "shape"}`), refusal{exitcode.Drift, []string{"shape"}, "feature.table"}},
		"geometry of no type": {features(`{"table": "public.features", "geometry": "updated_at"}`), refusal{exitcode.Drift, []string{"public.features", "timestamp"}, "feature.table"}},
		"no SELECT":           {asRole, refusal{exitcode.Postgres, []string{"features"}, "SELECT"}},
	} {
		t.Run(name, func(t *testing.T) { s.wantRefusal(t, tc.change, tc.want) })
	}
	p = s.start(t)
	_, bodies := s.featureEvents(t, p, 2)
	wantMember(t, bodies[1], "geometry_status", `"ok"`)
}
