package poller_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const insertFeatureEvent = "SET CONSTRAINTS ALL IMMEDIATE; INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES (1, 1, 'updated');"

// withFeatures starts a bridge for public.outbox and public.feature_outbox, and lets it publish one feature of a table or of the view layer.
func withFeatures(t *testing.T, table string) (e *pollEnv, config string, b *bridge) {
	config = strings.Replace(pollConfig, "outboxes: [", "outboxes: [{table: public.feature_outbox, kind: feature, stream: OUTBOX, feature: {table: public."+table+"}}, ", 1)
	config += "poll: {min_delay: 10ms, max_delay: 50ms}\n"
	url := testkit.SharedPostgres(t).DatabaseFrom(t, env.MigratedWithPostGIS)
	testkit.Exec(t, url, "CREATE VIEW layer AS TABLE features; INSERT INTO features (id, geom) VALUES (1, 'SRID=4326;POINT(1 1)');"+insertFeatureEvent)
	e = newPollEnvFor(t, url, config)
	b = e.start(config)
	e.wantUnmarked("feature_outbox", 0)
	return e, config, b
}

// wantGeometries waits until all feature events are published, and checks their geometry_status.
func (e *pollEnv) wantGeometries(want ...string) {
	e.t.Helper()
	e.wantUnmarked("feature_outbox", 0)
	stream, err := e.JS.Stream(e.t.Context(), "OUTBOX")
	noError(e.t, err)
	var got []string
	for seq := range stream.CachedInfo().State.LastSeq {
		m, err := stream.GetMsg(e.t.Context(), seq+1)
		noError(e.t, err)
		var body struct {
			Status string `json:"geometry_status"`
		}
		if json.Unmarshal(m.Data, &body) == nil && body.Status != "" {
			got = append(got, body.Status)
		}
	}
	if !slices.Equal(got, want) {
		e.t.Errorf("the geometries are %q, want %q", got, want)
	}
}

func TestADroppedFeatureTableIsKnownAfterARestart(t *testing.T) {
	t.Parallel()
	e, config, b := withFeatures(t, "features")
	noError(t, b.stop())

	testkit.Exec(t, e.URL, insertFeatureEvent+"CREATE TABLE import AS TABLE features; GRANT SELECT ON import TO PUBLIC; DROP TABLE features CASCADE")
	b = e.start(config)
	b.awaitRestriction("features public.feature_outbox", true)
	b.awaitRestriction("parked", true)
	b.awaitReady()

	testkit.Exec(t, e.URL, "ALTER TABLE import RENAME TO features")
	e.wantGeometries("ok", "ok")
}

func TestAFeatureTableThatIsNotDroppedStopsOnlyItsOutbox(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ table, fault, cure string }{
		"renamed": {"features", "ALTER TABLE features RENAME TO away", "ALTER TABLE away RENAME TO features"},
		"a view":  {"layer", "DROP VIEW layer", "CREATE VIEW layer AS TABLE features; GRANT SELECT ON layer TO PUBLIC"},
		"being restored": {
			"features",
			`CREATE TABLE f (LIKE features INCLUDING ALL); INSERT INTO f TABLE features;
			CREATE TABLE o (LIKE feature_outbox INCLUDING ALL); INSERT INTO o OVERRIDING SYSTEM VALUE TABLE feature_outbox;
			GRANT SELECT, UPDATE ON f, o TO PUBLIC; DROP TABLE features, feature_outbox CASCADE; ALTER TABLE o RENAME TO feature_outbox`,
			"ALTER TABLE f RENAME TO features",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e, config, b := withFeatures(t, c.table)
			testkit.Exec(t, e.URL, insertFeatureEvent+c.fault)
			e.wantStoppedAlone(b, "feature_outbox")
			noError(t, b.stop())

			b = e.start(config)
			b.awaitRestriction("outbox public.feature_outbox", true)
			b.awaitReady()
			testkit.Exec(t, e.URL, c.cure)
			e.wantGeometries("ok", "ok")
			b.awaitRestriction("outbox", false)
		})
	}
}

func TestALockedFeatureTableHoldsUpOnlyItsOutbox(t *testing.T) {
	t.Parallel()
	e, _, b := withFeatures(t, "features")
	commit := e.hold("LOCK features")
	testkit.Exec(t, e.URL, insertFeatureEvent)
	b.awaitRestriction("lock on public.feature_outbox", true)
	e.insertInto("outbox", 1)
	e.WantEvents("outbox", "1")

	commit()
	e.wantGeometries("ok", "ok")
	b.awaitRestriction("lock", false)
	if b.log.has("session failed") {
		t.Error("the session has ended")
	}
}
