package doctor_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestFeaturesOfAnotherTenantFailAndSharedOnesDoNot(t *testing.T) {
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	url := pg.Database(t)
	s := newSetup(t, pg, testkit.NATS(t), "bolt", url)
	s.exec(`DROP TABLE outbox;
		CREATE TABLE outbox (id bigserial PRIMARY KEY, feature_id int, feature_version int, event_type text, routing_key text,
			schema_version text, created_at timestamptz);
		CREATE TABLE parcels (id int PRIMARY KEY, version int, geom geometry(Point, 4326))`)
	testkit.Exec(t, url, "CREATE SCHEMA acme; CREATE TABLE acme.parcels (LIKE bolt.parcels INCLUDING ALL)")
	s.set("outboxes[0].kind", "feature")
	s.set("outboxes[0].feature.table", "acme.parcels")
	s.set("outboxes[0].subject", "bolt.{collection}.{h3}")

	role := s.useRole("REPLICATION")
	s.exec("GRANT USAGE ON SCHEMA acme TO " + role + "; GRANT SELECT ON outbox, acme.parcels TO " + role)

	level := func() doctor.Level {
		for _, f := range s.runDoctor() {
			if strings.Contains(f.Seen, "although its own schema has bolt.parcels") {
				t.Log(f.Seen)
				return f.Level
			}
		}
		return doctor.OK
	}
	for _, c := range []struct {
		name, event, acme, bolt string // the rows
		readable                bool
		want                    doctor.Level
	}{
		{"its own features", "1, 2, 'moved'", "1, 1", "1, 2", true, doctor.Fail},
		{"shared features", "1, 2, 'moved'", "1, 2", "1, 1", true, doctor.OK},
		{"both fit", "1, 1, 'created'", "1, 1", "1, 1", true, doctor.Warn},
		{"a shared feature is deleted", "1, 1, 'deleted'", "2, 1", "1, 1", true, doctor.Warn},
		{"too old, and the own table is closed", "1, 2, 'moved'", "1, 1", "1, 2", false, doctor.Fail},
		{"newer, and the own table is closed", "1, 2, 'moved'", "1, 3", "1, 2", false, doctor.Warn},
	} {
		access := map[bool]string{true: "GRANT SELECT ON bolt.parcels TO " + role, false: "REVOKE SELECT ON bolt.parcels FROM " + role}[c.readable]
		testkit.Exec(t, url, "TRUNCATE bolt.outbox, acme.parcels, bolt.parcels; INSERT INTO bolt.outbox (feature_id, feature_version, event_type) VALUES ("+c.event+");"+
			"INSERT INTO acme.parcels VALUES ("+c.acme+"); INSERT INTO bolt.parcels VALUES ("+c.bolt+");"+access)
		testkit.Eventually(t, time.Minute, func() bool {
			return testkit.Value[bool](t, url, "SELECT pg_stat_get_live_tuples('bolt.parcels'::regclass) > 0")
		}, "the row is counted")
		if got := level(); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}

	s.set("outboxes[0].feature.table", "bolt.parcels")
	if got := level(); got != doctor.OK {
		t.Errorf("with its own table: %s", got)
	}
}
