package slot_test

import (
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestFeaturesVersionChangesWithAllThatCanBreakUpdates(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	conn := testkit.Connect(t, url)
	var known *slot.Catalog
	after := func(sql string) (changed, unlisted bool) {
		t.Helper()
		testkit.Exec(t, url, sql)
		now := &slot.Catalog{}
		if err := now.ReadFeatures(t.Context(), conn, known, []string{"public.features"}, "followed"); err != nil {
			t.Fatal(err)
		}
		changed = known == nil || known.FeaturesVersion != now.FeaturesVersion
		known = now
		return changed, now.Features["public.features"].Unlisted
	}

	if _, unlisted := after("CREATE TABLE features (id int PRIMARY KEY, v int) PARTITION BY LIST (id); CREATE PUBLICATION followed"); unlisted {
		t.Error("a table that was never seen counts as one that has left the publication")
	}
	for _, c := range []struct {
		sql               string
		changed, unlisted bool
	}{
		{"ALTER PUBLICATION followed ADD TABLE features", true, false},
		{"CREATE TABLE part PARTITION OF features DEFAULT", true, false},
		{"INSERT INTO features VALUES (1); CREATE TABLE other ()", false, false},
		{"ALTER TABLE features DROP CONSTRAINT features_pkey", true, false},
		{"ALTER TABLE part REPLICA IDENTITY NOTHING", true, false},
		{"ALTER TABLE features RENAME v TO w", true, false},
		{"ALTER PUBLICATION followed SET (publish = 'insert')", true, false},
		{"DROP TABLE features; CREATE TABLE features ()", true, true},
		{"DROP PUBLICATION followed", true, false},
	} {
		if changed, unlisted := after(c.sql); changed != c.changed || unlisted != c.unlisted {
			t.Errorf("after %s: changed %t, unlisted %t", c.sql, changed, unlisted)
		}
	}
}
