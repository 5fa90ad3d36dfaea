package lookup_test

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/pgcluster"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func crashesOf(pg *testkit.PG) int { return strings.Count(pg.Log(), "was terminated by signal") }

func (f *fixture) wantStatuses(rows []*lookup.Row, want ...geometry.Status) {
	f.t.Helper()
	f.batch(rows...)
	for i, r := range rows {
		if r.Feature.Status != want[i] {
			f.t.Errorf("feature %s is %s, want %s", r.ID, r.Feature.Status, want[i])
		}
	}
}

func TestNoFeatureCrashesTheServerAgainAndAgain(t *testing.T) {
	t.Parallel()
	pg := testkit.Postgres(t)
	f := newFixtureOn(t, pg, "id int PRIMARY KEY, version int DEFAULT 1, geom geometry")
	f.exec(`INSERT INTO features SELECT i, 1, ST_Point(i, 50, 4326) FROM generate_series(1, 3) i;
		INSERT INTO features SELECT 4, 1, (repeat('GEOMETRYCOLLECTION(', 150) || 'POINT(1 1)' || repeat(')', 150))::geometry`)
	nested := f.row("4", "1")
	if f.batch(nested); crashesOf(pg) != 0 {
		t.Fatal("nested collections have crashed the server")
	}

	// The function stands in for one of PostGIS that crashes at one geometry. It ends only its own backend.
	f.exec(`ALTER FUNCTION ST_IsValid(geometry) RENAME TO really_valid;
		CREATE FUNCTION crash() RETURNS void LANGUAGE plpgsql SET statement_timeout = 0 AS
			$$BEGIN EXECUTE format('COPY (SELECT 1) TO PROGRAM %L', 'kill -KILL ' || pg_backend_pid()); END$$;
		CREATE FUNCTION ST_IsValid(g geometry) RETURNS bool LANGUAGE plpgsql AS
			$$BEGIN IF ST_X(g) = 2 THEN PERFORM crash(); END IF; RETURN true; END$$;
		CREATE VIEW layer AS SELECT * FROM features WHERE CASE WHEN id = 3 THEN crash() IS NULL ELSE true END`)
	const ok, unsupported = geometry.StatusOK, geometry.StatusUnsupported
	crashes := lookup.NewCrashes()
	for range 2 { // a new session of the bridge knows what the last one has found
		f.lookup = open(t, f.url)
		f.lookup.Crashes = crashes
		bad := f.row("2", "1")
		f.wantStatuses([]*lookup.Row{f.row("1", "1"), bad, f.row("3", "1")}, ok, unsupported, ok)
		if n := crashesOf(pg); n != 2 || string(bad.Feature.Version) != "1" {
			t.Fatalf("%d crashes and version %q, want 2 and 1", n, bad.Feature.Version)
		}
	}

	testkit.Exec(t, f.url, "UPDATE features SET geom = ST_Point(5, 50, 4326) WHERE id = 2")
	f.wantStatuses([]*lookup.Row{f.row("2", "1")}, ok)

	layer := f.table
	layer.Table = "public.layer"
	for range 2 {
		rows := []*lookup.Row{f.row("3", "1"), f.row("1", "1")}
		rows[0].Table, rows[1].Table = &layer, &layer
		f.wantStatuses(rows, unsupported, ok)
		if n := crashesOf(pg) - 2; n != 3 {
			t.Fatalf("%d crashes in the view, want 3", n)
		}
	}
}

func TestRestartsDuringALookUpCostNoGeometry(t *testing.T) {
	t.Parallel()
	pg := testkit.Postgres(t)
	f := newFixtureOn(t, pg, "id int PRIMARY KEY, version int DEFAULT 1, geom geometry")
	f.exec(`INSERT INTO features VALUES (1, 1, 'SRID=4326;POINT(1 1)');
		CREATE TABLE gate (open bool);
		CREATE FUNCTION passed() RETURNS bool LANGUAGE plpgsql AS
			$$BEGIN WHILE NOT EXISTS (SELECT FROM gate) LOOP PERFORM pg_sleep(0.01); END LOOP; RETURN true; END$$;
		CREATE VIEW layer AS SELECT * FROM features WHERE passed()`)
	f.table.Table = "public.layer"

	row, done := f.row("1", "1"), make(chan error, 1)
	go func() { done <- f.lookup.Batch(t.Context(), []*lookup.Row{row}) }()
	for _, mode := range []pgcluster.Mode{pgcluster.Immediate, pgcluster.Immediate, pgcluster.Immediate, pgcluster.Fast} {
		testkit.Eventually(t, patience, func() bool {
			return testkit.Value[bool](t, f.url, "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
		}, "the look-up is running")
		pg.Restart(t, mode)
	}
	testkit.Exec(t, f.url, "INSERT INTO gate VALUES (true)")
	if err := <-done; err != nil || row.Feature.Status != geometry.StatusOK {
		t.Errorf("status %q, %v", row.Feature.Status, err)
	}
}

// The host dies twice without a word. The second time, the connection is idle, so the suspect's statement is never sent.
func TestAConnectionThatWasDeadAlreadyBlamesNoSuspect(t *testing.T) {
	t.Parallel()
	pg := testkit.Postgres(t)
	f := newFixtureOn(t, pg, "id int PRIMARY KEY, version int DEFAULT 1, geom geometry")
	proxy, through := testkit.ProxyURL(t, f.url)
	f.lookup = open(t, through)
	projected := func(x int) *lookup.Row {
		r := f.row(strconv.Itoa(x), "1")
		r.Given = true
		r.Geometry = []byte(testkit.Value[string](t, f.url, fmt.Sprintf("SELECT ST_Point(%d, 1, 3857)::text", x)))
		return r
	}
	f.batch(projected(0))

	rows := []*lookup.Row{projected(1), projected(2)}
	for i := range rows {
		proxy.Cut()
		pg.Restart(t, pgcluster.Immediate)
		if n, err := f.lookup.Next(t.Context(), rows[i:], 1<<20); n != 1 || err != nil {
			t.Fatalf("got %d rows and %v, want one suspect", n, err)
		}
		if status := rows[i].Feature.Status; status != geometry.StatusOK {
			t.Errorf("row %d is %s", i, status)
		}
	}
}

func TestDroppedConnectionsCostNoGeometry(t *testing.T) {
	t.Parallel()
	for name, hidesCrashes := range map[string]bool{"known epoch": false, "unknown epoch": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t, "id int PRIMARY KEY, version int DEFAULT 1, geom geometry")
			if hidesCrashes {
				f.exec("ALTER FUNCTION pg_stat_get_bgwriter_stat_reset_time() RENAME TO hidden")
			}
			f.exec(`INSERT INTO features VALUES (1, 1, 'SRID=4326;POINT(1 1)')`)
			proxy, through := testkit.ProxyURL(t, f.url)
			var sent atomic.Int32
			proxy.BeforeSending(func(data []byte) {
				if bytes.Contains(data, []byte("ST_IsValid(")) && sent.Add(1) <= 4 {
					proxy.Cut()
				}
			})
			f.lookup = open(t, through)
			f.wantStatuses([]*lookup.Row{f.row("1", "1")}, geometry.StatusOK)
			if n := sent.Load(); n < 5 {
				t.Errorf("the statement was sent %d times, want 5", n)
			}
		})
	}
}
