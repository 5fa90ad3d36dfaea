package doctor_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestEmptyPreviousPlaceIsReportedAndItsAdviceWorks(t *testing.T) {
	pg, nats := testkit.SharedPostgres(t), testkit.NATS(t)
	s := newSetup(t, pg, nats, "place", pg.Database(t))
	s.exec(`DROP TABLE outbox;
		CREATE TABLE outbox (id bigserial PRIMARY KEY, feature_id int, feature_version int, event_type text, routing_key text, schema_version text,
			previous_place float8[], created_at timestamptz);
		CREATE TABLE features (id bigint PRIMARY KEY, version int, geom geometry, g text, p text, s text);
		INSERT INTO features VALUES (1, 1, ST_Transform(ST_MakeEnvelope(13, 52, 15, 54, 4326), 3857)), (2, 1, 'POINT(1 2)');
		INSERT INTO outbox (feature_id, feature_version, event_type) VALUES (1, 1, 'created'), (2, 1, 'created'), (2, 2, 'tag_removed')`)
	s.createPublication(true)
	s.set("outboxes[0].kind", "feature")
	s.set("outboxes[0].feature", map[string]any{"table": s.get("source.name") + ".features"})
	s.set("outboxes[0].subject", s.get("source.name")+".{collection}.{h3}")
	wantOK := func() {
		t.Helper()
		if !slices.ContainsFunc(s.runDoctor(), func(f doctor.Finding) bool { return f.Check == "previous-place" && f.Level == doctor.OK }) {
			t.Error("previous-place is not ok")
		}
	}
	wantOK()
	s.set("outboxes[0].geometry", "wal")
	s.find(s.runDoctor(), expected{check: "previous-place", level: doctor.Warn, seen: "neither the WAL nor a recent row"})
	s.set("outboxes[0].geometry", "lookup")

	s.exec("INSERT INTO outbox (feature_id, feature_version, event_type) VALUES (2, 3, 'demolished'); DELETE FROM features WHERE id = 2")
	warning := s.find(s.runDoctor(), expected{check: "previous-place", level: doctor.Warn, seen: "no previous place is filled in"})
	if len(warning.Fix) != 2 || !strings.Contains(warning.Fix[1].Text, "REPLICA IDENTITY FULL") {
		t.Fatalf("the WAL is not offered: %+v", warning.Fix)
	}

	s.set("outboxes[0].geometry", "wal")
	fromWAL := s.find(s.runDoctor(), expected{check: "previous-place", level: doctor.Warn, seen: "no previous place is filled in"})
	if len(fromWAL.Fix) != 1 || !strings.HasSuffix(fromWAL.Fix[0].Text, "REPLICA IDENTITY FULL;") {
		t.Errorf("with geometry: wal, the fix is %+v", fromWAL.Fix)
	}
	s.set("outboxes[0].geometry", "lookup")

	_, place, _ := strings.Cut(warning.Fix[0].Text, "previous_place: ")
	insert := "INSERT INTO outbox (feature_id, feature_version, event_type, previous_place) VALUES (1, 2, 'removed', " + place + ") RETURNING previous_place::int[]::text"
	if got := testkit.Value[string](t, s.url, insert, 1); got != "{4326,14,53,13,52,15,54}" {
		t.Errorf("the place is %s", got)
	}
	s.exec("DELETE FROM features")
	wantOK()
	s.set("outboxes[0].geometry", "wal")
	wantOK()
}
