package upgrade_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// These tests open what release 0.13.0 has added to format 3. record0130_test.go writes the fixtures.
// The SQL and the configurations in this file belong to them, and must not change without them.

// The catalog has a dropped outbox, a removed one and a feature table. The stream has had a limit for each subject twice, and its newest
// message was deleted.
func TestCheckpointOfRelease0130OpensWhole(t *testing.T) {
	t.Parallel()
	server := testkit.NATS(t)
	s := &system{TB: t, nats: server, js: server.JetStream(t)}
	s.restoreStreams("dropped")
	s.checkCheckpoint()
}

const staleConfig = "slot: {verify_interval: 1s}\n" + fixtureConfig

// Only the record of verification shows that the transaction of the row has updated it.
func TestStaleRowOfRelease0130StaysReported(t *testing.T) {
	t.Parallel()
	s := restoreVerified(t, "stale")
	var verified struct{ Stale map[string]any }
	s.read(verifiedRecord, &verified)
	verified.Stale["found_at"] = time.Now() // the report lasts for an hour
	s.setField(verifiedRecord, "stale", verified.Stale)
	s.configure("wal", s.url, staleConfig)
	bridge := s.start(testkit.Binary(t), "run")
	bridge.WaitLog(t, timeout, `"msg":"streaming"`)
	testkit.Eventually(t, timeout, func() bool { return bridge.Metric(t, "tidegate_restriction", `name="stale"`) == 1 }, "the row is reported")
}

const (
	keyedTable = `CREATE TABLE keyed (id text, aggregate_type text DEFAULT 'order', aggregate_id text, event_type text, payload jsonb,
		created_at timestamptz NOT NULL DEFAULT '2020-01-01Z')`
	keyedConfig = "outboxes: [{table: public.keyed, order_by: id}]\n"
)

// The release has discarded a row whose id is too long for its entry, and has parked one whose id a later row has. It has also retried two
// rows in vain while their outbox did not fit the mapping.
func TestParkedRowsOfRelease0130Continue(t *testing.T) {
	t.Parallel()
	today, s := testkit.Binary(t), newSystem(t, "wal", keyedConfig)
	s.exec(keyedTable)
	f := s.restoreStreams("keyed")
	s.restoreRows(f)
	s.advanceTo(laterXID)
	s.replaceSlot(f, strings.Replace(serialPublication, "serial_outbox", "keyed", 1))
	s.setOwnerSeen("wal", longAgo)
	checkContains(t, "parked show", s.shown(today), f.Parked)

	s.awaitDuplicateWindow()
	s.start(today, "run")
	s.awaitEventTypes("unmapped-1", "first")
	s.awaitEventTypes("unmapped-2", "second")
	s.checkEnd(s.start(today, "parked", "retry", "--aggregate", "order/reused", "--timeout=1m"), 3, "another row was inserted with its id")
	s.checkEnd(s.start(today, "verify", "--all"), 0, "missing 0 ", "parked 1 ") // the discarded row
}

const featuresConfig = "outboxes: [{table: public.feature_outbox, kind: feature, feature: {table: public.features}}]\n"

// newFeatures returns a polling system with the tables of the release.
func newFeatures(t *testing.T) *system {
	t.Helper()
	s := newSystem(t, "poll", featuresConfig)
	script, err := os.ReadFile("../../migrations/testdata/release0130.sql")
	must(t, err)
	s.exec("CREATE EXTENSION postgis")
	s.exec(string(script))
	return s
}

// The feature table is dropped while no bridge runs. Only the mapping record shows that it was not renamed.
func TestFeatureTableThatRelease0130HasSeenIsMissed(t *testing.T) {
	t.Parallel()
	s := newFeatures(t)
	s.restoreStreams("features")
	s.setOwnerSeen("poll", longAgo)
	var mapping struct{ Features map[string]any }
	s.read(pollMappingRecord, &mapping)
	mapping.Features["table"] = testkit.Value[uint32](t, s.url, "SELECT 'features'::regclass::oid")
	mapping.Features["outbox"] = testkit.Value[uint32](t, s.url, "SELECT 'feature_outbox'::regclass::oid")
	s.setField(pollMappingRecord, "features", mapping.Features)

	s.exec("INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES (1, 1, 'pending'); DROP TABLE features")
	s.start(testkit.Binary(t), "run").WaitLog(t, timeout, "row parked")
}

// withMappedSubjects returns a polling system whose bridge may publish its events only because NATS maps their subjects.
func withMappedSubjects(t *testing.T) *system {
	t.Helper()
	server := testkit.NATS(t, testkit.NATSBridgeUser(`permissions: {publish: {deny: ["outbox.>"]}}`), testkit.NATSConf(`mappings {"outbox.>": "prod.outbox.>"}`))
	s := &system{TB: t, url: testkit.Postgres(t).PlainDatabase(t), nats: server, js: server.JetStream(t)}
	s.configure("poll", s.url, fixtureConfig)
	s.config = strings.Replace(s.config, "duplicate_window", `subjects: ["outbox.>", "prod.outbox.>"], duplicate_window`, 1)
	s.exec(serialTable)
	return s
}

// The bridge has no event to try. Only the record shows that NATS accepts the denied subjects.
func TestSubjectsThatRelease0130HasTriedStayAccepted(t *testing.T) {
	t.Parallel()
	s := withMappedSubjects(t)
	s.restoreRows(s.restoreStreams("subjects"))
	s.setOwnerSeen("poll", longAgo)
	bridge := s.start(testkit.Binary(t), "run")
	bridge.WaitLog(t, timeout, `"msg":"polling"`)
	bridge.WaitReady(t, timeout)
	if strings.Contains(bridge.Log(), "may not publish to") {
		t.Errorf("the subjects count as refused:\n%s", bridge.Log())
	}
}
