package features_test

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// partitionedFeatures is a partitioned table of features with its outbox. Only the partition of region 3 has replica identity full.
const partitionedFeatures = `
CREATE TABLE features (id text, region int, version int, geom geometry(Geometry, 4326), PRIMARY KEY (id, region)) PARTITION BY LIST (region);
CREATE TABLE features_1 PARTITION OF features FOR VALUES IN (1);
CREATE TABLE features_2 PARTITION OF features FOR VALUES IN (2);
CREATE TABLE features_3 PARTITION OF features FOR VALUES IN (3);
ALTER TABLE features_3 REPLICA IDENTITY FULL;
CREATE TABLE feature_outbox (id bigint PRIMARY KEY GENERATED ALWAYS AS IDENTITY (CACHE 1), feature_id text, feature_version int, event_type text, routing_key text, schema_version int,
	created_at timestamptz NOT NULL DEFAULT now());
CREATE FUNCTION at(x int) RETURNS geometry LANGUAGE sql AS 'SELECT ST_SetSRID(ST_MakePoint(x, x), 4326)';
CREATE FUNCTION large(x int) RETURNS geometry LANGUAGE sql AS 'SELECT ST_Buffer(at(x), 0.25, 400)'; -- stored out of line, in the TOAST table
CREATE FUNCTION edit(feature text, to_version int, shape geometry) RETURNS void LANGUAGE sql
	AS 'UPDATE features SET version = to_version, geom = shape WHERE id = feature';
CREATE FUNCTION emit(feature text, of_version int) RETURNS void LANGUAGE sql
	AS 'INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES (feature, of_version, ''moved'')';
CREATE FUNCTION emit_after_update() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM emit(NEW.id, NEW.version); RETURN NULL; END';
CREATE TRIGGER after_each AFTER UPDATE ON features FOR EACH ROW WHEN (NEW.id LIKE 'after%' AND NEW.version < 90) EXECUTE FUNCTION emit_after_update();
`

// featureEnv is a source with features, and the configuration of its bridge.
type featureEnv struct {
	url  string
	nats *testkit.NATSServer
	js   jetstream.JetStream
	cfg  *config.Config
}

const featureEnvConfig = `
source: {name: app}
postgres: {url: "{{.PG}}"}
slot: {name: SLOT, snapshot: skip}
streams: [{name: OUTBOX, duplicate_window: 2s}]
nats: {url: "{{.NATS}}"}
http: {listen: "127.0.0.1:0"}
log: {level: debug}
outboxes:
`

const walOutbox = `- {table: public.feature_outbox, kind: feature, subject: "outbox.{feature_id}", geometry: wal, feature: {table: public.features}}`

func newFeatureEnv(t *testing.T, tables, outboxes string) *featureEnv {
	t.Helper()
	pg := testkit.SharedPostgres(t)
	s := &featureEnv{url: pg.Database(t), nats: inprocess.LeastPrivilegeNATS(t)}
	testkit.Exec(t, s.url, tables)
	s.js = s.nats.JetStream(t)
	name := testkit.Value[string](t, s.url, "SELECT current_database()::text")
	restore := testkit.Value[string](t, s.url, `SELECT coalesce(string_agg(format('ALTER TABLE %s REPLICA IDENTITY DEFAULT', oid::regclass), ';'), '')
		FROM pg_class WHERE relnamespace = 'public'::regnamespace AND relkind IN ('r', 'p') AND relreplident = 'd' AND relname <> 'spatial_ref_sys'`)
	s.cfg = inprocess.LeastPrivilegeConfig(t, pg, s.url, s.nats, strings.Replace(featureEnvConfig, "SLOT", name, 1)+outboxes)
	testkit.Exec(t, s.url, restore) // the script has set FULL
	return s
}

func (s *featureEnv) run(t *testing.T) *inprocess.Bridge {
	t.Helper()
	b, resume := inprocess.StartPaused(t, s.cfg, "streaming")
	resume()
	return b
}

// eventsByFeature waits until there are as many messages as outbox rows. It returns the versions of each feature's events, with the
// centre of the geometry or its status.
func (s *featureEnv) eventsByFeature(t *testing.T) map[string]string {
	t.Helper()
	rows := testkit.Value[int](t, s.url, "SELECT count(*)::int FROM feature_outbox")
	testkit.Eventually(t, 30*time.Second, func() bool { return inprocess.Messages(t, s.js, "OUTBOX") >= uint64(rows) }, "%d events arrive", rows)
	all := map[string]string{}
	for _, m := range inprocess.Stored(t, s.js, ">") {
		var body struct {
			Version json.Number `json:"event_version"`
			Shown   json.Number `json:"geometry_version"`
			Status  string      `json:"geometry_status"`
			BBox    []float64   `json:"bbox"`
		}
		if err := json.Unmarshal(m.Data(), &body); err != nil {
			t.Fatal(err)
		}
		text := fmt.Sprintf(" v%s", body.Version)
		switch {
		case body.BBox == nil:
			text += " " + body.Status
		case body.Status != "ok" || body.Shown != body.Version:
			text += fmt.Sprintf(" %s v%s", body.Status, body.Shown)
		default:
			text += fmt.Sprintf(" at %.0f", (body.BBox[0]+body.BBox[2])/2)
		}
		all[m.Headers().Get(event.HeaderAggregateID)] += text
	}
	return all
}

// Before any event is published, every feature is moved to 90, so a look-up would find it there.
func TestEventHasTheGeometryOfItsOwnTransaction(t *testing.T) {
	t.Parallel()
	cases := []struct{ feature, sql, want string }{
		{"edit first", "SELECT edit(F, 2, at(2)); SELECT emit(F, 2)", " v2 at 2"},
		{"event first", "SELECT emit(F, 2); SELECT edit(F, 2, at(2))", " v2 at 2"},
		{"twice", "SELECT edit(F, 2, at(2)), emit(F, 2); SELECT emit(F, 3), edit(F, 3, at(3))", " v2 at 2 v3 at 3"},
		{"both events first", "SELECT emit(F, 2), emit(F, 3); SELECT edit(F, 2, at(2)); SELECT edit(F, 3, at(3))", " v2 at 2 v3 at 3"},
		{"two transactions", "SELECT edit(F, 2, at(2)), emit(F, 2); COMMIT; BEGIN; SELECT edit(F, 3, at(3)), emit(F, 3)", " v2 at 2 v3 at 3"},
		{"after each row", "UPDATE features SET version = 2, geom = at(2) WHERE id = F", " v2 at 2"},
		{"common table", "WITH o AS (INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES (F, 2, 'moved')) UPDATE features SET version = 2, geom = at(2) WHERE id = F", " v2 at 2"},
		{"savepoint", "SAVEPOINT s; SELECT edit(F, 2, at(66)), emit(F, 2); ROLLBACK TO s; SELECT edit(F, 2, at(2)), emit(F, 2)", " v2 at 2"},
		{"another partition", "UPDATE features SET region = 2, version = 2, geom = at(2) WHERE id = F; SELECT emit(F, 2)", " v2 at 2"},
		{"inserted", "INSERT INTO features VALUES ('new', 1, 1, at(1)); SELECT emit('new', 1)", ""},
		{"conflict", "INSERT INTO features VALUES (F, 1, 2, at(2)) ON CONFLICT (id, region) DO UPDATE SET version = 2, geom = at(2); SELECT emit(F, 2)", " v2 at 2"},
		{"deleted", "SELECT edit(F, 2, at(2)), emit(F, 2); DELETE FROM features WHERE id = F", " v2 at 2"},
		{"without geometry", "SELECT edit(F, 2, NULL), emit(F, 2)", " v2 null"},
		{"large, unchanged", "SELECT edit(F, 2, large(2)), emit(F, 2); UPDATE features SET version = 3 WHERE id = F; SELECT emit(F, 3)", " v2 at 2 v3 at 2"},
		{"large, renamed", "SELECT edit(F, 2, large(2)); UPDATE features SET id = 'new name', version = 3 WHERE id = F; SELECT emit('new name', 3)", ""},
		{"large, from before", "UPDATE features SET region = 3, geom = large(2) WHERE id = F; COMMIT; BEGIN; UPDATE features SET version = 2 WHERE id = F; SELECT emit(F, 2)", " v2 at 2"},
		{"large, and an id of over 23 bytes, which PostgreSQL then stores out of line too", "SELECT edit(F, 1, large(2)); COMMIT; BEGIN; SELECT edit(F, 2, at(2)), emit(F, 2)", " v2 at 2"},
		// these transactions do not contain the geometry, so it is looked up
		{"nothing changed", "COMMIT; BEGIN; SELECT emit(F, 1)", " v1 newer v90"},
		{"large, unknown", "SELECT edit(F, 1, large(2)); COMMIT; BEGIN; UPDATE features SET version = 2 WHERE id = F; SELECT emit(F, 2)", " v2 newer v90"},
	}
	s := newFeatureEnv(t, partitionedFeatures, walOutbox)
	if err := s.run(t).End(t); err != nil {
		t.Fatal(err)
	}
	for _, tc := range cases {
		quoted := "'" + tc.feature + "'"
		testkit.Exec(t, s.url, "INSERT INTO features VALUES ("+quoted+", 1, 1, at(1)); BEGIN; "+regexp.MustCompile(`\bF\b`).ReplaceAllLiteralString(tc.sql, quoted)+"; COMMIT")
	}
	testkit.Exec(t, s.url, "UPDATE features SET version = 90, geom = at(90)")
	b := s.run(t)
	got := s.eventsByFeature(t)
	for _, tc := range cases {
		if got[tc.feature] != tc.want {
			t.Errorf("%s:%s, want%s", tc.feature, got[tc.feature], tc.want)
		}
	}
	if got["new"] != " v1 at 1" || got["new name"] != " v3 at 2" {
		t.Errorf("new%s, new name%s", got["new"], got["new name"])
	}
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}

func TestTableWithoutReplicaIdentityIsRefusedAndStaysWritable(t *testing.T) {
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	url, nats := pg.Database(t), testkit.NATS(t)
	testkit.Exec(t, url, partitionedFeatures+"ALTER TABLE features_2 REPLICA IDENTITY NOTHING")
	cfg := inprocess.Load(t, strings.Replace(featureEnvConfig, "SLOT", testkit.Value[string](t, url, "SELECT current_database()::text"), 1)+walOutbox, map[string]string{"PG": url, "NATS": nats.URL()})
	err := inprocess.Start(t, cfg).Wait(t, 20*time.Second)
	if exitcode.Code(err) != exitcode.Postgres || !strings.Contains(err.Error(), "table public.features_2: it has no replica identity") {
		t.Errorf("ended with code %d: %v", exitcode.Code(err), err)
	}
	testkit.Exec(t, url, "INSERT INTO features VALUES ('a', 2, 1, at(1)); UPDATE features SET version = 2; DELETE FROM features")
}

// The slot must get past WAL from before the publication was created, or it would retain WAL indefinitely. Later events have the
// geometry of their transaction.
func TestSlotOlderThanTheFeaturesPublicationCanBeRead(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := newFeatureEnv(t, partitionedFeatures, walOutbox)
	testkit.Exec(t, s.url, "DROP PUBLICATION tidegate_features")
	exact := s.cfg.Outboxes[0].Geometry
	s.cfg.Outboxes[0].Geometry = "lookup"
	if err := s.run(t).End(t); err != nil {
		t.Fatal(err)
	}
	s.cfg.Outboxes[0].Geometry = exact
	testkit.Exec(t, s.url, "INSERT INTO features VALUES ('old', 1, 1, at(1)); SELECT emit('old', 1)")
	err := inprocess.Start(t, s.cfg).Wait(t, 20*time.Second)
	if exitcode.Code(err) != exitcode.Drift || !strings.HasPrefix(exitcode.Hint(err), "CREATE PUBLICATION") {
		t.Fatalf("without the publication: ended with code %d: %v\n%s", exitcode.Code(err), err, exitcode.Hint(err))
	}
	testkit.Exec(t, s.url, exitcode.Hint(err))
	b := s.run(t)
	if got := s.eventsByFeature(t)["old"]; got != " v1 at 1" {
		t.Errorf("old%s", got)
	}
	testkit.Exec(t, s.url, "SELECT edit('old', 2, at(2)), emit('old', 2); SELECT edit('old', 3, at(3))")
	if got := s.eventsByFeature(t)["old"]; got != " v1 at 1 v2 at 2" {
		t.Errorf("old%s", got)
	}
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}

func TestUnsuitableFeaturesPublicationStopsTheBridgeWithAFix(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]string{
		"it does not publish inserts, updates and deletes": "ALTER PUBLICATION tidegate_features SET (publish = 'insert')",
		"no replica identity":                              "ALTER TABLE features_2 REPLICA IDENTITY NOTHING",
	} {
		s := newFeatureEnv(t, partitionedFeatures, walOutbox)
		b := s.run(t)
		testkit.Exec(t, s.url, change)
		err := b.Wait(t, 20*time.Second)
		if exitcode.Code(err) != exitcode.Drift || !strings.Contains(err.Error(), name) || strings.Contains(exitcode.Hint(err), "accept") || exitcode.Hint(err) == "" {
			t.Errorf("%s: ended with code %d: %v\n%s", name, exitcode.Code(err), err, exitcode.Hint(err))
		}
	}
}

func TestFeaturesTableCanBePublishedToo(t *testing.T) {
	testkit.Long(t)
	s := newFeatureEnv(t, partitionedFeatures, walOutbox+"\ntables: [{table: public.features, columns: [version]}]")
	b := s.run(t)
	testkit.Exec(t, s.url, "INSERT INTO features VALUES ('a', 1, 1, at(1)); SELECT emit('a', 1); SELECT emit('a', 2); SELECT edit('a', 2, at(2)); DELETE FROM features")
	testkit.Eventually(t, time.Minute, func() bool {
		return len(inprocess.Stored(t, s.js, "geo.features.removed.>")) == 1 && len(inprocess.Stored(t, s.js, "outbox.>")) == 2
	}, "both arrive")
	if got := s.eventsByFeature(t)["a"]; got != " v1 at 1 v2 at 2" {
		t.Errorf("the outbox has%s", got)
	}
	if err := b.End(t); err != nil {
		t.Fatal(err)
	}
}

func TestTransactionOpenAcrossTheFeaturesPublicationIsPublished(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	nats := testkit.NATS(t)
	s := &featureEnv{url: testkit.Postgres(t).Database(t), js: nats.JetStream(t)}
	testkit.Exec(t, s.url, partitionedFeatures)
	run := func(outbox string) *inprocess.Bridge {
		text := strings.Replace(featureEnvConfig, "SLOT", "tidegate", 1) + outbox
		s.cfg = inprocess.Load(t, text, map[string]string{"PG": s.url, "NATS": nats.URL()})
		return s.run(t)
	}
	awaitConfirmed := func() { (&inprocess.System{URL: s.url, Config: s.cfg}).WaitConfirmed(t) }

	first := run(strings.Replace(walOutbox, "wal", "lookup", 1))
	awaitConfirmed()
	first.Stop(t)

	commit := inprocess.OpenTransaction(t, s.url, "INSERT INTO features VALUES ('a', 1, 1, at(1)); SELECT emit('a', 1)")
	testkit.Exec(t, s.url, "CREATE PUBLICATION tidegate_features FOR TABLE features WITH (publish_via_partition_root)")
	second := run(walOutbox)
	testkit.Exec(t, s.url, "INSERT INTO features VALUES ('b', 1, 1, at(2)); SELECT emit('b', 1)")
	awaitConfirmed()
	second.Stop(t) // its walsender has cached the publication

	run(walOutbox)
	commit()
	if got := s.eventsByFeature(t); got["a"] != " v1 at 1" || got["b"] != " v1 at 2" {
		t.Errorf("got %q", got)
	}
}
