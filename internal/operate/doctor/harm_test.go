package doctor_test

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// findingWith returns the first finding that has a text, or one of level OK.
func findingWith(all []doctor.Finding, text string) doctor.Finding {
	for _, f := range all {
		if strings.Contains(f.Seen, text) {
			return f
		}
	}
	return doctor.Finding{Level: doctor.OK}
}

func TestUnsentGeneratedColumnFailsUntilItIsUnmapped(t *testing.T) {
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "derived", pg.Database(t))
	s.exec(`ALTER TABLE outbox DROP IF EXISTS aggregate_version, ADD aggregate_version bigint GENERATED ALWAYS AS (7) STORED,
		ADD unmapped int GENERATED ALWAYS AS (1) STORED`)
	if f := findingWith(s.runDoctor(), "aggregate_version is generated"); f.Level != doctor.Fail {
		t.Errorf("while it is mapped: %+v", f)
	}

	s.set("outboxes[0].columns.version", "")
	if f := findingWith(s.runDoctor(), "is generated"); f.Level != doctor.OK {
		t.Errorf("after the fix: %+v", f)
	}
}

func TestOutdatedCaptureFailsOnlyForAConfiguredOutbox(t *testing.T) {
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "outdated", pg.Database(t))
	s.exec("CREATE SCHEMA IF NOT EXISTS tidegate; CREATE TABLE orders (id int PRIMARY KEY)")
	for schema, want := range map[string]doctor.Level{"outdated": doctor.Fail, "other": doctor.Warn} {
		s.exec(`DROP FUNCTION IF EXISTS tidegate."capture outdated.orders" CASCADE;
			CREATE FUNCTION tidegate."capture outdated.orders"() RETURNS trigger LANGUAGE plpgsql AS
			'BEGIN INSERT INTO "` + schema + `"."outbox" (payload) VALUES (NULL); RETURN NULL; END';
			CREATE TRIGGER capture AFTER INSERT ON orders EXECUTE FUNCTION tidegate."capture outdated.orders"()`)
		if f := findingWith(s.runDoctor(), "of an earlier release"); f.Level != want {
			t.Errorf("into %s.outbox: %+v, want %s", schema, f, want)
		}
	}
}
