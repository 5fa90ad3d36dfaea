package doctor_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestUnusableGeometriesAreReportedAndTheAdviceWorks(t *testing.T) {
	pg, nats := testkit.SharedPostgres(t), testkit.NATS(t)
	for check, key := range map[string]string{"features": "outboxes[0].feature.assume_srid", "changes": "tables[0].assume_srid"} {
		t.Run(check, func(t *testing.T) {
			name := "unusable_" + check
			s := newSetup(t, pg, nats, name, pg.Database(t))
			s.exec(`DROP TABLE outbox;
				CREATE TABLE outbox (id bigserial PRIMARY KEY, feature_id text, feature_version int, event_type text, routing_key text,
					schema_version text, created_at timestamptz);
				CREATE TABLE parcels (id int, zone text, version int, geom geometry(Point), PRIMARY KEY (id, zone));
				ALTER TABLE parcels REPLICA IDENTITY FULL;
				INSERT INTO parcels SELECT n, 'a "b"', 1, ST_MakePoint(500000 + n, 5870000) FROM generate_series(1, 50) n;
				INSERT INTO parcels VALUES (51, '', 1, NULL), (52, '', 1, ST_MakePoint('Infinity', 0))`)
			if check == "features" {
				s.set("outboxes[0].kind", "feature")
				s.set("outboxes[0].feature.table", name+".parcels")
				s.set("outboxes[0].subject", name+".{collection}.{h3}")
			} else {
				delete(s.config, "outboxes")
				s.set("tables", []any{map[string]any{"table": name + ".parcels", "columns": "version"}})
				s.set("tables[0].only.version", "1")
			}
			wantWarning := func(seen, fix string) {
				t.Helper()
				warning := s.find(s.runDoctor(), expected{check: check, level: doctor.Warn, seen: seen})
				if !strings.Contains(warning.Fix[0].Text, fix) {
					t.Errorf("the fix does not name %s: %+v", fix, warning.Fix)
				}
			}
			wantOK := func() {
				t.Helper()
				if !slices.ContainsFunc(s.runDoctor(), func(f doctor.Finding) bool { return f.Check == check && f.Level == doctor.OK }) {
					t.Errorf("%s is not ok", check)
				}
			}

			wantWarning("they have no SRID", strings.Replace(key, "0", "", 1))
			s.set(key, 25833)
			wantOK()

			s.exec("ALTER TABLE parcels ALTER geom TYPE geometry(Point, 4326) USING ST_SetSRID(geom, 4326)")
			wantWarning("not on Earth in their SRID 4326", "UpdateGeometrySRID")
			s.exec("ALTER TABLE parcels ALTER geom TYPE geometry USING ST_SetSRID(geom, 98765)")
			wantWarning("from their SRID 98765", "spatial_ref_sys")
			s.exec("SELECT UpdateGeometrySRID('" + name + "', 'parcels', 'geom', 25833)")
			wantOK()
		})
	}
}

func TestAMissingLibraryOfPostGISIsNamed(t *testing.T) {
	t.Parallel()
	pg := testkit.SharedPostgres(t)
	s := newSetup(t, pg, testkit.NATS(t), "answers", pg.Database(t))
	s.exec(`DROP TABLE outbox;
		CREATE TABLE outbox (id bigserial PRIMARY KEY, feature_id text, feature_version int, event_type text, routing_key text,
			schema_version text, created_at timestamptz);
		CREATE TABLE parcels (id int PRIMARY KEY, version int, geom geometry)`)
	s.set("outboxes[0].kind", "feature")
	s.set("outboxes[0].feature.table", "answers.parcels")
	s.set("outboxes[0].subject", "answers.{collection}.{h3}")

	s.exec("UPDATE pg_proc SET probin = '$libdir/postgis-2.5' WHERE probin LIKE '%/postgis-3%'") // the same to the server as a file that is gone
	s.find(s.runDoctor(), expected{check: "features", level: doctor.Fail, seen: "$libdir/postgis-2.5"})
}
