package lookup_test

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// withRole returns a URL with another role.
func withRole(t testing.TB, dsn, role string) string {
	t.Helper()
	u, err := url.Parse(dsn)
	if err != nil {
		t.Fatal(err)
	}
	u.User = url.User(role)
	return u.String()
}

func TestPermanentErrorEndsTheBatchWithAHint(t *testing.T) {
	testkit.Heavy(t)
	tests := []struct {
		name   string
		setup  string
		change func(*lookup.Table)
		role   string
		code   int
		text   string
	}{
		{
			name: "row security", role: "filtered", code: exitcode.Postgres, text: "row-level security",
			setup: "DROP ROLE IF EXISTS filtered; CREATE ROLE filtered LOGIN; GRANT SELECT ON features TO filtered; ALTER TABLE features ENABLE ROW LEVEL SECURITY; CREATE POLICY p ON features USING (version = 1)",
		},
		{name: "no privilege", role: "bare", code: exitcode.Postgres, text: "permission denied for table features", setup: "DROP ROLE IF EXISTS bare; CREATE ROLE bare LOGIN"},
		{name: "missing role", role: "nobody", code: exitcode.Postgres, text: `role "nobody" does not exist`},
		{
			name: "missing table", code: exitcode.Drift, text: "the table does not exist",
			change: func(table *lookup.Table) { table.Table = "public.nosuch" },
		},
		{
			name: "missing geometry column", code: exitcode.Drift, text: `column "shape" does not exist`,
			change: func(table *lookup.Table) { table.Geom = "shape" },
		},
		{
			name: "missing version column", code: exitcode.Drift, text: `column "rev" does not exist`,
			change: func(table *lookup.Table) { table.Version = "rev" },
		},
		{
			name: "missing key column", code: exitcode.Drift, text: `column "nr" does not exist`,
			change: func(table *lookup.Table) { table.ID = []string{"nr"} },
		},
		{
			name: "geometry column of another type", code: exitcode.Drift, text: "cannot cast",
			change: func(table *lookup.Table) { table.Geom = "version" },
		},
		{name: "no PostGIS", code: exitcode.Postgres, text: "no PostGIS", setup: "DROP EXTENSION postgis CASCADE"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			f := newFixture(t, "id int PRIMARY KEY, version int, geom geometry")
			if tt.setup != "" {
				f.exec(tt.setup)
			}
			if tt.change != nil {
				tt.change(&f.table)
			}
			l := f.lookup
			if tt.role != "" {
				l = open(t, withRole(t, f.url, tt.role))
			}
			err := l.Batch(t.Context(), []*lookup.Row{f.row("1", "1")})
			if err == nil || exitcode.Code(err) != tt.code || !strings.Contains(err.Error(), tt.text) {
				t.Errorf("error %v (code %d), want %q with code %d", err, exitcode.Code(err), tt.text, tt.code)
			}
			if exitcode.Hint(err) == "" {
				t.Error("no hint")
			}
			if errors.Is(err, lookup.ErrNoPostGIS) != (tt.name == "no PostGIS") {
				t.Errorf("marked as without PostGIS: %t", errors.Is(err, lookup.ErrNoPostGIS))
			}
			if sql := regexp.MustCompile(`(ALTER ROLE|CREATE EXTENSION) [^,]*`).FindString(exitcode.Hint(err)); sql != "" {
				f.exec(strings.ReplaceAll(sql, "…", tt.role))
				f.exec("ALTER TABLE features ADD IF NOT EXISTS geom geometry") // it is dropped with PostGIS
				if err := l.Batch(t.Context(), []*lookup.Row{f.row("1", "1")}); err != nil {
					t.Errorf("after %s: %v", sql, err)
				}
			}
		})
	}
}

func TestTableAlteredBetweenBatchesIsRead(t *testing.T) {
	f := newFixture(t, "id text PRIMARY KEY, version text, geom geometry")
	f.exec("INSERT INTO features VALUES ('1', '1', 'SRID=4326;POINT(1 1)')")
	changes := []string{
		"ALTER TABLE features ALTER id TYPE bigint USING id::bigint, ALTER version TYPE int USING version::int",
		"ALTER TABLE features ALTER geom TYPE geography",
		"BEGIN; DROP TABLE features; CREATE TABLE features (geom geometry, version bigint, id uuid); COMMIT",
	}
	row := f.row("1", "1")
	f.batch(row)
	for _, change := range changes[:2] {
		f.exec(change)
		f.batch(row)
		wantJSON(t, row.Feature, `{"type":"Point","coordinates":[1,1]}`)
	}
	f.exec(changes[2])
	f.batch(row)
	if row.Feature.Status != geometry.StatusMissing {
		t.Errorf("status %q in the new table", row.Feature.Status)
	}
}

func TestBatchIsRepeatedAfterAServerRestart(t *testing.T) {
	pg := testkit.Postgres(t)
	f := newFixtureOn(t, pg, "id int PRIMARY KEY, version int, geom geometry")
	f.exec("INSERT INTO features SELECT i, 1, ST_SetSRID(ST_MakePoint(i, 1), 4326) FROM generate_series(1, 100) AS i")
	f.exec("CREATE TABLE lock (); CREATE FUNCTION gate(geometry) RETURNS geometry LANGUAGE plpgsql AS $$ BEGIN PERFORM FROM lock; RETURN $1; END $$")
	f.exec("CREATE VIEW gated AS SELECT id, version, gate(geom) AS geom FROM features")
	f.table.Table = "public.gated"
	var rows []*lookup.Row
	for i := range 100 {
		rows = append(rows, f.row(string('0'+rune(i%10)), "1"))
	}
	f.exec("BEGIN; LOCK TABLE lock") // the batch blocks halfway
	done := make(chan error, 1)
	go func() { done <- f.lookup.Batch(t.Context(), rows) }()
	testkit.Eventually(t, patience, func() bool {
		return testkit.Value[bool](t, f.url,
			"SELECT count(*) > 0 FROM pg_stat_activity WHERE application_name = 'tidegate lookup' AND wait_event_type = 'Lock'")
	}, "the batch is running")
	pg.Stop(t, testkit.Immediate)
	testkit.Eventually(t, patience, func() bool {
		wait, waiting := f.lookup.Waiting()
		return waiting && strings.HasPrefix(wait.Why, "geometry look-up: ") && !strings.Contains(wait.Why, "127.0.0.1")
	}, "the cause of the wait is reported")
	pg.Start(t)
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	for i, r := range rows {
		want := geometry.StatusOK
		if i%10 == 0 {
			want = geometry.StatusMissing
		}
		if r.Feature.Status != want {
			t.Errorf("row %d: status %q, want %q", i, r.Feature.Status, want)
		}
	}
}

func TestSessionThatLocksTheTableIsNamed(t *testing.T) {
	t.Parallel()
	f := newFixture(t, "id int PRIMARY KEY, version int, geom geometry")
	locker := testkit.Connect(t, f.url)
	if _, err := locker.Exec(t.Context(), "BEGIN; LOCK TABLE features"); err != nil {
		t.Fatal(err)
	}
	row, done := f.row("1", "1"), make(chan error, 1)
	go func() { done <- f.lookup.Batch(t.Context(), []*lookup.Row{row}) }()
	want := fmt.Sprintf("public.features is locked by pid %d", locker.PgConn().PID())
	testkit.Eventually(t, patience, func() bool {
		wait, _ := f.lookup.Waiting()
		return strings.Contains(wait.Why, want) && wait.Cause == health.CausePostgresLock
	}, "the cause of the wait is reported")
	if _, err := locker.Exec(t.Context(), "COMMIT"); err != nil {
		t.Fatal(err)
	}
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func TestLookupWaitsUntilAStandbyIsPromoted(t *testing.T) {
	pg := testkit.Postgres(t)
	f := newFixtureOn(t, pg, "id int PRIMARY KEY, version int, geom geometry")
	standby(t, pg)
	done := make(chan error, 1)
	go func() { done <- f.lookup.Batch(t.Context(), []*lookup.Row{f.row("1", "1")}) }()
	testkit.Eventually(t, patience, func() bool {
		wait, _ := f.lookup.Waiting()
		return strings.Contains(wait.Why, "is a standby")
	}, "the cause of the wait is reported")
	testkit.Exec(t, f.url, "SELECT pg_promote()")
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

// standby restarts the cluster as a standby without a primary.
func standby(t *testing.T, pg *testkit.PG) {
	t.Helper()
	pg.Stop(t, testkit.Fast)
	file := filepath.Join(pg.DataDir(), "standby.signal")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(file, 0o666); err != nil {
		t.Fatal(err)
	}
	pg.Start(t)
}

func TestInvalidURLIsRefused(t *testing.T) {
	if _, err := lookup.New("postgres://localhost:port/app", "", nil, pgsession.Unlimited(), nil); err == nil {
		t.Error("no error")
	}
}
