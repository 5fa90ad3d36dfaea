package parker_test

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// ofTenant returns the statement that inserts row n of a tenant, with a payload of size bytes.
func ofTenant(n int, tenant string, size int) string {
	return strings.TrimSuffix(sent(n, "v1", strings.Repeat("x", size)), ");") + ", '" + tenant + "');"
}

func wantBodies(t *testing.T, all []*jetstream.RawStreamMsg, want ...string) {
	t.Helper()
	for i, m := range all {
		if string(m.Data) != want[i] {
			t.Errorf("message %d has the body %.30q, want %.30q", i+1, m.Data, want[i])
		}
	}
}

func TestRetryReadsARowAgainOnlyIfItsParkedValuesFail(t *testing.T) {
	t.Parallel()
	e := newMappedEnv(t)
	e.run(byTenant + ", only: {status: new}")
	e.exec(ofTenant(1, "a", 5000) + ofTenant(2, "a", 1) + ofTenant(3, "a", 2000))
	e.WantStates("parked 1, waiting 2, parked 3")
	position := e.Rows()[0].Position.String()
	e.retry("1", "the limit is 1000")

	e.exec("UPDATE sent SET content = 'corrected', status = 'done'")
	e.limit(4000, -1)
	e.retry("1", "")
	e.retry("3", "")
	all := e.want("1a parked", "2a parked", "3a parked")
	wantBodies(t, all, "corrected", "x", strings.Repeat("x", 2000))
	if got := all[0].Header.Get(event.HeaderPosition); !strings.HasSuffix(got, position) {
		t.Errorf("the corrected row has the position %s, want %s", got, position)
	}
}

func TestARowThatIsNoCorrectionStaysParked(t *testing.T) {
	t.Parallel()
	e := newMappedEnv(t)
	e.exec(ofTenant(6, "early", 1))
	e.run(strings.Replace(byTenant, "id: key", "id: key, aggregate_type: kind, created_at: added", 1))
	e.want("6early initial")
	e.exec(ofTenant(1, "a", 2000) + ofTenant(2, "b", 2000) + ofTenant(3, "c", 100_000) + ofTenant(4, "d", 2000) + ofTenant(5, "e", 2000))
	e.WantStates("parked 1, parked 2, parked 3, parked 4, parked 5")
	e.exec(`DELETE FROM sent WHERE name = '1';
		UPDATE sent SET content = CASE name WHEN '3' THEN '{}' END WHERE name IN ('2', '3');
		UPDATE sent SET content = 'small', added = added + '1 hour' WHERE name = '4';
		UPDATE sent SET content = 'small' WHERE name = '5';
		UPDATE sent SET (key, added) = (SELECT key, added FROM sent WHERE name = '5') WHERE name = '6'`)
	e.retry("1", "the limit is 1000")
	e.retry("1", "no longer in table")
	e.retry("2", "has become NULL")
	e.retry("3", "has become NULL")
	e.retry("4", "another created_at")
	e.retry("5", "another row")

	e.exec("DROP TABLE sent")
	e.retry("2", "does not exist")
	e.limit(-1, -1)
	e.retry("2", "")
	wantBodies(t, e.want("6early initial", "2b parked"), "x", strings.Repeat("x", 2000))
}

func TestAnExcludedRowWithTheIDOfAParkedOneIsNoCorrection(t *testing.T) {
	t.Parallel()
	e := newMappedEnv(t)
	e.run(byTenant + onlyV1)
	e.exec(ofTenant(1, "a", 2000) + ofTenant(2, "b", 2000))
	e.WantStates("parked 1, parked 2")
	e.exec(`DELETE FROM sent WHERE name = '1';
		INSERT INTO sent (key, name, kind, content) VALUES ('urn:1', 'mail', 'v2', 'other');
		UPDATE sent SET content = 'null' WHERE name = '2'`)
	e.retry("1", "another row")
	e.retry("2", "has become NULL")
}

// PostgreSQL sends a row that an UPDATE moves to another partition as an insert.
func TestARowThatTheSlotHasSentAgainIsNoCorrection(t *testing.T) {
	t.Parallel()
	e := newMappedEnv(t)
	e.exec(`ALTER TABLE sent RENAME TO plain; CREATE TABLE sent (LIKE plain INCLUDING DEFAULTS) PARTITION BY LIST (tenant);
		CREATE TABLE sent_ab PARTITION OF sent FOR VALUES IN ('a', 'b'); CREATE TABLE sent_rest PARTITION OF sent DEFAULT;
		ALTER TABLE sent_ab REPLICA IDENTITY FULL`)
	e.run(byTenant)
	e.exec(ofTenant(1, "a", 2000) + ofTenant(2, "b", 2000))
	e.WantStates("parked 1, parked 2")
	e.exec("UPDATE sent SET content = 'corrected'; UPDATE sent SET tenant = 'c' WHERE name = '1'")
	e.want("1c")
	e.retry("1", "another partition")
	e.retry("2", "")

	e.run(byTenant)
	e.retry("1", "another partition")
	wantBodies(t, e.want("1c", "2b parked"), "corrected", "corrected")
}

func TestACorrectedRowOvertakesNoParkedRowOfItsNewAggregate(t *testing.T) {
	t.Parallel()
	e := newMappedEnv(t)
	e.run(byTenant)
	e.exec(ofTenant(1, "b", 2000) + ofTenant(2, "a", 2000) + ofTenant(3, "a", 1))
	e.WantStates("parked 1, parked 2, waiting 3")
	e.exec("UPDATE sent SET content = 'corrected', tenant = 'b'")
	seen := e.Rows()[1:2]
	e.retry("2", "waits behind parked row")
	e.want("3a parked")

	e.run(byTenant)
	e.retry("1", "")
	if refused := e.Resolve(parking.Retry, seen); len(refused) > 0 { // as a request that a crash has interrupted
		t.Errorf("refused: %v", refused)
	}
	e.want("3a parked", "1b parked", "2b repair")
}

func TestEachStartRetriesTheRowsThatWereParkedForAMapping(t *testing.T) {
	t.Parallel()
	e := newMappedEnv(t)
	e.run(byTenant)
	e.exec(ofTenant(1, "a", 2000))
	e.WantStates("parked 1")
	e.exec("ALTER TABLE sent RENAME tenant TO owner;" + ofTenant(2, "b", 1) + ofTenant(3, "c", 2000) + ofTenant(4, "b", 1))
	e.WantStates("parked 1, parked 2, waiting 3, waiting 4")
	e.run(byTenant)
	e.WantStates("parked 1, parked 2, parked 3, parked 4")

	// Nobody has asked to read rows 1 and 3 again.
	e.exec("ALTER TABLE sent RENAME owner TO tenant; UPDATE sent SET content = 'updated'")
	e.run(byTenant)
	wantBodies(t, e.want("2b parked", "4b parked"), "x", "x")
	e.WantStates("parked 1, parked 3")
}

func TestAPayloadThatWasAlwaysNullIsNotScrubbed(t *testing.T) {
	t.Parallel()
	e := newMappedEnv(t)
	e.run(byTenant)
	e.exec(ofTenant(1, "a", 1))
	e.want("1a")
	e.exec("ALTER TABLE sent RENAME content TO body; INSERT INTO sent (key, name) VALUES ('2', '2')")
	e.WantStates("parked 2")
	e.exec("ALTER TABLE sent RENAME body TO content")
	e.run(byTenant)
	e.want("1a", "2t parked")
}

func TestEachStartRetriesARowWhoseReleaseHasFailedForAMapping(t *testing.T) {
	t.Parallel()
	e := newMappedEnv(t)
	e.run(byTenant)
	e.exec(ofTenant(1, "a", 2000) + ofTenant(2, "a", 1))
	e.WantStates("parked 1, waiting 2")
	e.run(byTenant + ", headers: {Kind: kind}")
	e.exec("ALTER TABLE sent RENAME kind TO sort")
	e.RequestAndWait(parking.Discard, "1")
	e.WantStates("discarded 1, parked 2")
	e.run(byTenant)
	e.want("2a parked")
}

func TestRetrySaysThatTheRoleMayNotReadTheCorrection(t *testing.T) {
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	e := &inprocess.Parking{Parking: env.NewParking(t, pg.DatabaseFrom(t, env.Migrated), inprocess.LeastPrivilegeNATS(t))}
	e.Slot = testkit.Value[string](t, e.URL, "SELECT current_database()::text")
	e.SetMaxMsgSize(1000)
	e.Config = inprocess.LeastPrivilegeConfig(t, pg, e.URL, e.NATS, inprocess.Config+"slot: {name: "+e.Slot+"}\n", "table outbox")
	defer e.StartStreaming(t).End(t)
	e.Insert("a", 1, 2000)
	e.WantStates("parked 1")
	role := testkit.Value[string](t, e.Config.Postgres.URL, "SELECT quote_ident(current_user)")
	testkit.Exec(t, e.URL, "UPDATE outbox SET payload = '1'; REVOKE SELECT ON outbox FROM "+role)
	if why := e.RequestAndWait(parking.Retry, "1"); !strings.Contains(why, "grant SELECT") {
		t.Errorf("refused: %q", why)
	}
	testkit.Exec(t, e.URL, "GRANT SELECT ON outbox TO "+role)
	e.RequestAndWait(parking.Retry, "1")
	e.WantEvents("a", "1*")
}

// Only the WAL has shown where the feature was before.
func TestACorrectedFeatureStillLeavesItsFormerPlace(t *testing.T) {
	t.Parallel()
	config := strings.Replace(inprocess.FeatureConfig, "kind: feature,", "kind: feature, geometry: wal, headers: {Note: note},", 1)
	e := newFullParkingEnv(t, config, func(e *inprocess.Parking) {
		testkit.Exec(t, e.URL, `ALTER TABLE feature_outbox ADD note text; ALTER TABLE features REPLICA IDENTITY FULL;
			INSERT INTO features (id, geom) VALUES (7, 'SRID=4326;POINT(13 52)')`)
		_, err := e.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "GEO", Subjects: []string{"geo.>"}, MaxMsgSize: 3000})
		if err != nil {
			t.Fatal(err)
		}
	})
	testkit.Eventually(t, time.Minute, func() bool { return inprocess.Slots(t, e.URL, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "it is streaming")
	testkit.Exec(t, e.URL, `UPDATE features SET geom = 'SRID=4326;POINT(-70 40)', version = 2;
		INSERT INTO feature_outbox (feature_id, feature_version, event_type, note) VALUES (7, 2, 'moved', repeat('x', 4000))`)
	e.WantStates("parked moved")
	testkit.Exec(t, e.URL, "UPDATE feature_outbox SET note = NULL")
	if why := e.RequestAndWait(parking.Retry, "moved"); why != "" {
		t.Fatalf("refused: %s", why)
	}
	if n := inprocess.Messages(t, e.JS, "GEO"); n != 2 {
		t.Errorf("%d messages, want one for each place", n)
	}
}
