package lookup_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// TestAFeatureIsMissingOnlyIfItIsAbsent has views that fail for every tenth feature, each in another place.
func TestAFeatureIsMissingOnlyIfItIsAbsent(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "id int, version int DEFAULT 1, geom geometry, height text")
	f.exec("INSERT INTO features SELECT i, 1, ST_Point(i, 50, 4326), CASE i % 10 WHEN 0 THEN '12 m' ELSE '9' END FROM generate_series(1, 60) i; ANALYZE features")
	pooled := testkit.PgBouncer(t, f.url)
	f.table.Table, f.table.Properties = "public.layer", []string{"height"}

	for seed, index := range []string{"", "CREATE INDEX ON features (id)"} {
		f.exec(index)
		for place, query := range map[string]string{
			"property":  "SELECT id, version, geom, height::numeric FROM features",
			"NaN":       "SELECT id, version, geom, replace(height, '12 m', 'NaN')::numeric::int AS height FROM features",
			"query":     "SELECT id, version, geom, height::tsquery FROM features",
			"version":   "SELECT id, height::int - 8 AS version, geom, height FROM features",
			"geometry":  "SELECT id, version, ST_GeomFromText('POINT(' || id || ' ' || height || ')', 4326) AS geom, height FROM features",
			"condition": "SELECT id, version, geom, height FROM features WHERE 1 / (id % 10) >= 0",
		} {
			f.exec("DROP VIEW IF EXISTS layer; CREATE VIEW layer AS " + query)
			for _, url := range []string{f.url, pooled} {
				f.lookup = open(t, url)
				f.wantOwnStatus(rand.New(rand.NewPCG(uint64(seed), 0)), place+" "+index)
				f.lookup.Close()
			}
		}
	}
}

func (f *fixture) wantOwnStatus(r *rand.Rand, story string) {
	f.t.Helper()
	rows := []*lookup.Row{f.row("3", "1"), f.row("10", "1"), f.row("12 m", "1")}
	want := []geometry.Status{geometry.StatusOK, geometry.StatusUnsupported, geometry.StatusMissing}
	for range 12 {
		id, status := 1+r.IntN(80), geometry.StatusOK
		if id > 60 {
			status = geometry.StatusMissing
		} else if id%10 == 0 {
			status = geometry.StatusUnsupported
		}
		rows, want = append(rows, f.row(fmt.Sprint(id), "1")), append(want, status)
	}

	for _, row := range rows {
		row.Values = []byte("25 (left by an earlier look-up)")
	}
	f.batch(rows...)
	for i, row := range rows {
		if row.Feature.Status != want[i] || row.PropertiesStatus() != want[i] {
			f.t.Errorf("%s: feature %s is %s, and its properties are %s; want %s", story, row.ID, row.Feature.Status, row.PropertiesStatus(), want[i])
		}
	}
}

// The transaction of an event corrects a value for which the view fails. It commits while the first look-up waits inside the view.
func TestAnErrorBeforeTheCommitIsVisibleDoesNotCount(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "id int PRIMARY KEY, version int, geom geometry")
	f.exec(`INSERT INTO features VALUES (1, 1, 'SRID=4326;POINT(1 1)');
		CREATE FUNCTION checked(version int) RETURNS int LANGUAGE sql AS 'SELECT pg_advisory_xact_lock(1); SELECT version / (version - 1)';
		ALTER FUNCTION checked SET lock_timeout = 0;
		CREATE VIEW layer AS SELECT id, checked(version) AS version, geom FROM features`)
	f.table.Table = "public.layer"

	row := f.row("1", "2")
	f.exec("BEGIN; SELECT pg_advisory_xact_lock(1); UPDATE features SET version = 2")
	if err := f.conn.QueryRow(t.Context(), "SELECT pg_current_xact_id()::xid").Scan(&row.XID); err != nil {
		t.Fatal(err)
	}
	done := make(chan error, 1)
	go func() { done <- f.lookup.Batch(t.Context(), []*lookup.Row{row}) }()

	testkit.Eventually(t, patience, func() bool {
		return testkit.Value[bool](t, f.url, `SELECT count(*) = 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'advisory'`)
	}, "the look-up has read the old version")
	f.exec("COMMIT")
	if err := <-done; err != nil || row.Feature.Status != geometry.StatusOK {
		t.Errorf("status %q, %v", row.Feature.Status, err)
	}
}
