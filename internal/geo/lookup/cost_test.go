package lookup_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The table of a drawn layer has a property that lies in TOAST, and rows so wide that ten fill a block.
const (
	layerColumns = `id int, tenant int DEFAULT 7, kind int DEFAULT 1, version int DEFAULT 1, geom geometry, census text, filler text DEFAULT repeat('x', 700)`
	// Neither the counters nor autovacuum see what the test's own session does.
	layerSetup = `SET track_counts = off; ALTER TABLE features ALTER census SET STORAGE EXTERNAL;
		CREATE TABLE kinds AS SELECT i AS kind, 'kind ' || i AS label FROM generate_series(1, 5) i; ANALYZE kinds;
		CREATE TABLE visits (feature int); CREATE INDEX ON visits (feature)`
	addFeatures = `INSERT INTO features (id, geom, census) SELECT i, ST_Point(i / 1000.0, 50, 4326), repeat('y', 2500) FROM generate_series(%[1]d, %[2]d) i;
		INSERT INTO visits SELECT i FROM generate_series(%[1]d, %[2]d) i, generate_series(1, 2)`
)

// mostForAFeature is how many blocks one feature may need: in three indexes, two tables and TOAST, and for the planner.
const mostForAFeature = 24

// layerShapes are the queries of the views. The first stands for the table itself.
var layerShapes = []string{
	"",
	"SELECT id, tenant, version, geom, upper(census) AS census FROM features",
	"SELECT id, tenant, version, geom, label || census AS census FROM features JOIN kinds USING (kind)",
	"SELECT id, tenant, version, geom, census || (SELECT count(*) FROM visits WHERE feature = id) AS census FROM features",
	"SELECT id, tenant, version, geom, census || n AS census FROM features LEFT JOIN (SELECT feature, count(*) AS n FROM visits GROUP BY 1) v ON feature = id",
	"SELECT id, tenant, version, ST_Centroid(ST_Transform(ST_Buffer(ST_Buffer(ST_Transform(geom, 3857), 9), -1), 4326)) AS geom, census FROM features",
	"SELECT id, tenant, version, geom, census FROM features WHERE id % 2 = 0 UNION ALL SELECT id, tenant, version, geom, census FROM features WHERE id % 2 = 1",
}

// TestBlocksFollowTheFeatures draws a layer: its size, its index, its statistics and a view over it. It counts the blocks of the application's
// tables that look-ups make PostgreSQL read, TOAST included. Then the layer grows, while the session and its plans stay.
func TestBlocksFollowTheFeatures(t *testing.T) {
	t.Parallel()
	for seed := range testkit.Repeats(len(layerShapes), 10*len(layerShapes)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(uint64(seed), 134))
			f := newFixture(t, layerColumns)
			size := f.drawLayer(r, layerShapes[seed%len(layerShapes)])

			each, asked := []int{1, 1, 10}[r.IntN(3)], 0
			for range 2 {
				for range 8 { // PostgreSQL keeps a plan from the sixth execution on
					asked += f.lookUpDrawn(r, each, size)
				}
				f.exec(fmt.Sprintf(addFeatures, size+1, size+1000))
				size += 1000
			}

			if blocks := f.countAfterClose("pg_stat_get_blocks_fetched(oid)"); blocks > mostForAFeature*asked {
				t.Errorf("%d blocks for %d features, %d at a time", blocks, asked, each)
			}
		})
	}
}

// drawLayer fills the table, and returns its number of features.
func (f *fixture) drawLayer(r *rand.Rand, shape string) int {
	size := []int{10, 150, 400, 900, 3000}[r.IntN(5)]
	index := []string{"ALTER TABLE features ADD PRIMARY KEY (id)", "CREATE INDEX ON features (id)", "ALTER TABLE features ADD PRIMARY KEY (tenant, id)"}[r.IntN(3)]
	analyze := []string{"", "ANALYZE features, visits"}[r.IntN(2)]
	f.t.Log(size, index, analyze, shape)
	f.exec(layerSetup)
	f.exec(index + ";" + fmt.Sprintf(addFeatures, 1, size) + ";" + analyze)

	f.setRandomPageCost([]float64{1.1, 4, 400}[r.IntN(3)])
	f.useShape(shape)
	if strings.Contains(index, "tenant") {
		f.table.ID = []string{"tenant", "id"}
	}
	return size
}

// setRandomPageCost configures the sessions that begin later.
func (f *fixture) setRandomPageCost(cost float64) {
	f.t.Log("random_page_cost", cost)
	f.exec(fmt.Sprintf("DO $$BEGIN EXECUTE format('ALTER DATABASE %%I SET random_page_cost = %v', current_database()); END$$", cost))
}

// useShape makes the look-ups read one of layerShapes.
func (f *fixture) useShape(shape string) {
	f.table.Properties = []string{"census"}
	if shape != "" {
		f.exec("CREATE VIEW layer AS " + shape)
		f.table.Table = "public.layer"
	}
}

// lookUpDrawn looks up n features of the first size in one batch, and returns n.
func (f *fixture) lookUpDrawn(r *rand.Rand, n, size int) int {
	f.t.Helper()
	var rows []*lookup.Row
	for range n {
		id := fmt.Sprint(1 + r.IntN(size))
		if len(f.table.ID) > 1 {
			id = "{7," + id + "}"
		}
		rows = append(rows, f.row(id, "1"))
	}

	f.batch(rows...)
	for _, row := range rows {
		if row.Feature.Status != geometry.StatusOK || len(row.Properties) < 2500 {
			f.t.Fatalf("feature %s is %s, with %d bytes of properties", row.ID, row.Feature.Status, len(row.Properties))
		}
	}
	return n
}

// countAfterClose ends the look-up's session, which then reports its reads. It returns the sum of a counter for the application's tables, their
// TOAST and their indexes.
func (f *fixture) countAfterClose(counter string) (n int) {
	f.t.Helper()
	f.lookup.Close()
	sum := "SELECT CASE WHEN EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'tidegate lookup') THEN 0 " +
		"ELSE sum(" + counter + ")::int END FROM pg_class WHERE oid >= 'features'::regclass"
	testkit.Eventually(f.t, patience, func() bool { return f.conn.QueryRow(f.t.Context(), sum).Scan(&n) == nil && n > 0 }, "the reads are counted")
	return n
}

func TestFeaturesBeyondTheRoomAreNotRead(t *testing.T) {
	t.Parallel()
	f := newFixture(t, layerColumns)
	f.exec(layerSetup + "; ALTER TABLE features ADD PRIMARY KEY (id);" + fmt.Sprintf(addFeatures, 1, 300))
	f.table.Properties = []string{"census"}
	var rows []*lookup.Row
	for id := range 300 {
		rows = append(rows, f.row(fmt.Sprint(id+1), "1"))
	}

	n, err := f.lookup.Next(t.Context(), rows, 10_000)
	if blocks := f.countAfterClose("pg_stat_get_blocks_fetched(oid)"); err != nil || n != 4 || blocks > n*mostForAFeature {
		t.Errorf("%d blocks for %d features: %v", blocks, n, err)
	}
}

// TestALayerWithoutAFittingIndexIsReadOnceForABatch takes the index away under a session.
func TestALayerWithoutAFittingIndexIsReadOnceForABatch(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	const size, each = 3000, 100
	for name, change := range map[string]string{
		"no index":                    "DROP INDEX by_id",
		"the id is a later column":    "DROP INDEX by_id; CREATE INDEX ON features (md5(filler || id), (repeat(md5(id::text), 3)), id)",
		"another table has the index": "DROP INDEX by_id; CREATE OR REPLACE VIEW layer AS SELECT id, version, geom, census FROM features JOIN (SELECT DISTINCT feature FROM visits) v ON feature = id",
		"a view numbers its rows":     "CREATE OR REPLACE VIEW layer AS SELECT id, version, geom, census, row_number() OVER () AS n FROM features",
		"a view counts by no index":   "DROP INDEX visits_feature_idx; ANALYZE visits; CREATE OR REPLACE VIEW layer AS SELECT id, version, geom, census || n AS census FROM features LEFT JOIN (SELECT feature, count(*) AS n FROM visits GROUP BY 1) v ON feature = id",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, layerColumns)
			f.exec(layerSetup + ";" + fmt.Sprintf(addFeatures, 1, size) + "; CREATE INDEX by_id ON features (id); ANALYZE features")
			f.exec("CREATE VIEW layer AS SELECT id, version, geom, census FROM features")
			f.table.Table, f.table.Properties = "public.layer", []string{"census"}
			f.lookup.SetPlanLifetime(-time.Hour)

			r := rand.New(rand.NewPCG(1, 134))
			f.lookUpDrawn(r, 1, size)
			f.exec(change)
			f.lookUpDrawn(r, each, size)

			scans := f.countAfterClose("CASE relkind WHEN 'r' THEN pg_stat_get_numscans(oid) ELSE 0 END")
			blocks := f.countAfterClose("pg_stat_get_blocks_fetched(oid)")
			if scans > 2 || blocks > size {
				t.Errorf("%d scans and %d blocks for %d of %d features", scans, blocks, each, size)
			}
		})
	}
}
