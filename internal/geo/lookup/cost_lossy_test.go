package lookup_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// lossyOrders are the orders in which the features lie in their table. The planner takes the last for nearly sorted, but most of its ranges overlap.
var lossyOrders = []string{"i", "md5(i::text)", "CASE WHEN i % 20 = 0 THEN i * 7919 % 4000 ELSE i END"}

const lossySize = 4000

// TestALossyLayerIsReadTheCheaperWay draws a layer with a BRIN index. The test counts for itself what the searches for the ids of a batch read, and
// what one read of the table does. The look-ups must stay near the smaller number.
func TestALossyLayerIsReadTheCheaperWay(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	for seed := range testkit.Repeats(len(layerShapes), 10*len(layerShapes)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			r := rand.New(rand.NewPCG(uint64(seed), 143))
			f := newFixture(t, layerColumns)
			f.drawLossyLayer(r, lossyOrders[seed%len(lossyOrders)])
			f.useShape(layerShapes[seed%len(layerShapes)])
			f.lookup.SetPlanLifetime(time.Hour)

			whole := f.blocksOf("SELECT version FROM features")
			if seed%len(layerShapes) == len(layerShapes)-1 { // this view names the table twice
				whole *= 2
			}
			f.exec("SET enable_seqscan = off")
			most := whole + 200 // for one search that is measured, and for the planner
			for _, n := range []int{2, 60, 2, 2, 2, 2, 2, 2} {
				search := f.blocksOf(fmt.Sprintf("SELECT version FROM %s WHERE id = %d", f.table.Table, 1+r.IntN(lossySize)))
				most += 2*min(n*search, whole) + mostForAFeature*f.lookUpDrawn(r, n, lossySize)
			}

			if blocks := f.countAfterClose("pg_stat_get_blocks_fetched(oid)"); blocks > most {
				t.Errorf("%d blocks, want at most %d; the table has %d", blocks, most, whole)
			}
		})
	}
}

// drawLossyLayer fills the table, and gives it a BRIN index. One that is older than its rows has no summaries.
func (f *fixture) drawLossyLayer(r *rand.Rand, order string) {
	classes := []string{"int4_minmax_ops"}
	if testkit.Value[int](f.t, f.url, "SELECT current_setting('server_version_num')::int") >= 140000 {
		classes = append(classes, "int4_bloom_ops", "int4_minmax_multi_ops")
	}
	index := fmt.Sprintf("CREATE INDEX ON features USING brin (id %s) WITH (pages_per_range = %d)", classes[r.IntN(len(classes))], []int{1, 4, 32, 128}[r.IntN(4)])
	fill := fmt.Sprintf(`INSERT INTO features (id, geom, census) SELECT i, ST_Point(i / 1000.0, 50, 4326), repeat('y', 2500) FROM generate_series(1, %d) i ORDER BY %s;
		INSERT INTO visits SELECT id FROM features`, lossySize, order)
	steps := []string{fill, index}
	if r.IntN(3) == 0 {
		slices.Reverse(steps)
	}
	steps = append(steps, []string{"", "ANALYZE features, visits", "ANALYZE features, visits"}[r.IntN(3)])
	f.setRandomPageCost([]float64{1.1, 4, 10}[r.IntN(3)])

	if r.IntN(3) == 0 {
		f.t.Log("partitioned")
		f.exec("DROP TABLE features; CREATE TABLE features (" + layerColumns + `) PARTITION BY RANGE (id);
			CREATE TABLE low PARTITION OF features FOR VALUES FROM (0) TO (1000); CREATE TABLE high PARTITION OF features DEFAULT`)
	}
	f.t.Log(steps)
	f.exec(layerSetup)
	for _, sql := range steps {
		f.exec(sql)
	}
}

// blocksOf returns how many blocks a query reads.
func (f *fixture) blocksOf(query string) int {
	f.t.Helper()
	var explained []struct {
		Plan struct {
			Hit  int `json:"Shared Hit Blocks"`
			Read int `json:"Shared Read Blocks"`
		}
	}
	if err := f.conn.QueryRow(f.t.Context(), "EXPLAIN (ANALYZE, BUFFERS, TIMING OFF, FORMAT JSON) "+query).Scan(&explained); err != nil {
		f.t.Fatal(err)
	}
	return explained[0].Plan.Hit + explained[0].Plan.Read
}

// TestAnyIDMayBeTheMeasuredOne puts an odd id in the middle of a batch, whose search is measured.
func TestAnyIDMayBeTheMeasuredOne(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "id int, version int DEFAULT 1, geom geometry DEFAULT 'SRID=4326;POINT(13 52)'")
	f.exec("INSERT INTO features SELECT generate_series(1, 5000); CREATE INDEX ON features USING brin (id); ANALYZE features")
	for _, url := range []string{f.url, testkit.PgBouncer(t, f.url, "default_pool_size = 1")} {
		for _, id := range []string{"2", "-1", `it's \ no number`, ""} {
			rows := []*lookup.Row{f.row("1", "1"), f.row(id, "1"), f.row("3", "1")}
			l := open(t, url)
			if err := l.Batch(t.Context(), rows); err != nil {
				t.Fatal(err)
			}
			l.Close()
			for _, row := range rows {
				if found, want := row.Feature.Status == geometry.StatusOK, len(row.ID) == 1; found != want {
					t.Errorf("beside %q, feature %q is %s", id, row.ID, row.Feature.Status)
				}
			}
		}
	}
}
