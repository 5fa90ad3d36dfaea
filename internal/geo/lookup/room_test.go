package lookup_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// unevenLayer has 300 features. Some are large by their vertices, by a repeated point that compresses well, by curves, or by a property.
const unevenLayer = `INSERT INTO features SELECT i, 1, ST_SetSRID(CASE i % 20
		WHEN 0 THEN ST_Buffer(ST_Point(i / 10.0, 50), 0.1, 500)
		WHEN 1 THEN ST_MakeLine(array_fill(ST_Point(i / 10.0, 50.1234567), '{2000}'))
		WHEN 2 THEN ST_Collect(array_fill('CIRCULARSTRING(0 0, 1 1, 0 0)'::geometry, '{15}'))
		ELSE ST_Point(i / 10.0, 50) END, 4326), repeat('x', CASE i % 20 WHEN 3 THEN 32000 ELSE 1 END)
	FROM generate_series(1, 300) i;
	CREATE TABLE unindexed AS TABLE features ORDER BY id DESC`

// TestNextStaysWithinItsRoomInAnyOrderOfSizes compares each row with a look-up of that row alone.
func TestNextStaysWithinItsRoomInAnyOrderOfSizes(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "id int PRIMARY KEY, version int, geom geometry, note text")
	f.exec(unevenLayer)
	f.table.Properties = []string{"note"}
	unindexed := f.table
	unindexed.Table = "public.unindexed"
	texts := testkit.Column[string](t, f.url, "SELECT geom::text FROM features ORDER BY id")

	for seed, l := range []*lookup.Lookup{f.lookup, open(t, testkit.PgBouncer(t, f.url)), f.lookup} {
		r := rand.New(rand.NewPCG(uint64(seed), 0))
		var rows []*lookup.Row
		for len(rows) < testkit.Repeats(120, 300) {
			id, kind := 1+r.IntN(len(texts)), r.IntN(12)
			if r.IntN(2) == 0 {
				id = 20 + r.IntN(4)
			}
			for range 1 + r.IntN(15) {
				row := f.row(fmt.Sprint(id), "1")
				switch {
				case kind == 0:
					row.ID = []byte("no number")
				case kind < 4:
					row.Table = &unindexed
				case kind < 7:
					row.Given, row.Geometry = true, []byte(texts[id-1])
				}
				rows = append(rows, row)
			}
		}
		f.wantWithinRoom(l, rows)
	}
}

func (f *fixture) wantWithinRoom(l *lookup.Lookup, rows []*lookup.Row) {
	f.t.Helper()
	const room, largestRow = 100_000, 33_000
	const mostJSON = (room + largestRow) * 24 / 16 // a position has 16 bytes in PostGIS, and at most 24 here
	describe := func(r *lookup.Row) string {
		return fmt.Sprintf("%s %t %v %s %s", r.Feature.Status, r.Feature.HasValid, r.Feature.BBox, r.Feature.JSON, r.Properties)
	}

	alone := map[string]string{}
	for len(rows) > 0 {
		n, err := l.Next(f.t.Context(), rows, room)
		if err != nil || n == 0 {
			f.t.Fatalf("%d rows, %v", n, err)
		}

		for _, r := range rows[:n] {
			key := fmt.Sprint(r.Table.Table, r.ID, r.Given)
			if alone[key] == "" {
				twin := &lookup.Row{Table: r.Table, ID: r.ID, Version: r.Version, Given: r.Given, Geometry: r.Geometry, Feature: &geometry.Feature{}}
				f.batch(twin)
				alone[key] = describe(twin)
			}
			if describe(r) != alone[key] {
				f.t.Fatalf("feature %s is %.200s, but alone %.200s", r.ID, describe(r), alone[key])
			}
		}

		held := 0
		for _, r := range rows {
			held += len(r.Feature.JSON) + len(r.Properties)
			r.Feature.Reset()
			r.Properties = nil
		}
		if held > mostJSON {
			f.t.Fatalf("one look-up has left %d bytes", held)
		}
		rows = rows[n:]
	}
}

func TestOneLargeShapeDoesNotShrinkLaterBatches(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "id int PRIMARY KEY, version int, geom geometry")
	f.exec("INSERT INTO features VALUES (1, 1, ST_Buffer(ST_Point(7, 50, 4326), 0.1, 7500)), (2, 1, 'SRID=4326;POINT(7 50)')")
	for _, first := range []string{"1", "2"} {
		rows := []*lookup.Row{f.row(first, "1")}
		for len(rows) < lookup.MostRows {
			rows = append(rows, f.row("2", "1"))
		}
		if n, err := f.lookup.Next(t.Context(), rows, 1<<20); n != len(rows) {
			t.Errorf("%d of %d rows after feature %s: %v", n, len(rows), first, err)
		}
	}
}

// TestSlowReadsKeepBatchesAndValidity has a view whose queries take longer than the validity check may, and one whose rows do so together.
func TestSlowReadsKeepBatchesAndValidity(t *testing.T) {
	testkit.RealClock(t, "slow queries")
	t.Parallel()
	for name, delay := range map[string]string{"query": "(SELECT pg_sleep(1.1))", "row": "pg_sleep(0.02 + 0 * version)"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, "id int PRIMARY KEY, version int, geom geometry")
			f.exec("INSERT INTO features SELECT i, 1, ST_Point(i, 50, 4326) FROM generate_series(1, 60) i; CREATE SEQUENCE queries")
			f.exec("CREATE VIEW slow AS SELECT * FROM features WHERE (SELECT nextval('queries')) > 0 AND " + delay + " IS NOT NULL")
			f.table.Table = "public.slow"

			var rows []*lookup.Row
			for i := range 60 {
				rows = append(rows, f.row(fmt.Sprint(i+1), "1"))
			}
			f.batch(rows...)
			for i, r := range rows {
				wantJSON(t, r.Feature, fmt.Sprintf(`{"type":"Point","coordinates":[%d,50]}`, i+1))
				if !r.Feature.HasValid {
					t.Errorf("feature %s has no validity", r.ID)
				}
			}
			if n := testkit.Value[int](t, f.url, "SELECT last_value::int FROM queries"); n > len(rows)/2 {
				t.Errorf("%d queries for %d rows", n, len(rows))
			}
		})
	}
}

func TestFeatureIsFoundAfterItsIDWasWidened(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "id int, version int, geom geometry")
	lookups := []*lookup.Lookup{f.lookup, open(t, testkit.PgBouncer(t, f.url))}
	for _, change := range []string{"int bigint 1 3000000001", "bigint numeric 1 1.5", "real float8 1 0.1", "date timestamp 2026-01-01 2026-01-01T10:00"} {
		words := strings.Fields(change)
		f.exec("TRUNCATE features")
		for step := range 2 {
			kind, id := words[step], words[2+step]
			f.exec(fmt.Sprintf("ALTER TABLE features ALTER id TYPE %s USING id::text::%[1]s; INSERT INTO features VALUES ('%s', 1, 'POINT(%d 1)')", kind, id, step))
			for _, f.lookup = range lookups {
				row := f.row(id, "1")
				f.batch(row)
				wantJSON(t, row.Feature, fmt.Sprintf(`{"type":"Point","coordinates":[%d,1]}`, step))
			}
		}
	}
}
