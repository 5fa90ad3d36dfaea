package detect_test

import (
	"fmt"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/operate/detect"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestPreviousPlaceIsKnownOrAskedFor(t *testing.T) {
	t.Parallel()
	const (
		foreign  = "ALTER TABLE feature_outbox DROP seq, DROP previous_place, RESET (autovacuum_analyze_threshold);"
		streamed = "CREATE PUBLICATION tidegate FOR TABLE feature_outbox WITH (publish = 'insert');"
	)
	for name, c := range map[string]struct{ sql, slot, polling string }{
		"migrated":               {"", "wal", ""},
		"published by look-up":   {streamed, "", ""},
		"published from the WAL": {streamed + "CREATE PUBLICATION tidegate_features FOR TABLE features", "wal", ""},
		"a stored column":        {"ALTER TABLE features ADD area float8 GENERATED ALWAYS AS (ST_Area(geom)) STORED", "wal", ""},
		"a generated geometry":   {"ALTER TABLE features DROP geom, ADD geom geometry GENERATED ALWAYS AS (ST_Point(id, 0)) STORED", "", ""},
		"unlogged":               {"ALTER TABLE features SET UNLOGGED", "", ""},
		"foreign":                {foreign, "wal? lookup? ", "lookup? "},
		"foreign, and unfit":     {foreign + "ALTER TABLE features REPLICA IDENTITY NOTHING", "lookup? ", "lookup? "},
		"foreign, with a column": {foreign + "ALTER TABLE feature_outbox ADD previous_routing_key text", "", ""},
		"foreign, and published": {foreign + streamed, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url := testkit.SharedPostgres(t).DatabaseFrom(t, env.MigratedWithPostGIS)
			testkit.Exec(t, url, "SELECT;"+c.sql)
			finds, _, err := detect.Outboxes(t.Context(), testkit.Connect(t, url), nil, "feature_outbox")
			if err != nil || len(finds) != 1 {
				t.Fatal(finds, err)
			}
			if slot, polling := geometryOf(finds[0].For(false)), geometryOf(finds[0].For(true)); slot != c.slot || polling != c.polling {
				t.Errorf("got %q with a slot and %q with polling, want %q and %q", slot, polling, c.slot, c.polling)
			}
		})
	}
}

// geometryOf returns the value of the key geometry, or the answers that are offered for it.
func geometryOf(f detect.Find) string {
	text, _ := f.Keys["geometry"].(string)
	for _, q := range f.Questions {
		for _, a := range q.Answers {
			if q.Key == "geometry" {
				text += fmt.Sprint(a.Value, "? ")
			}
		}
	}
	return text
}
