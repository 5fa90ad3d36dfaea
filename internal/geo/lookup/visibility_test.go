package lookup_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/geo/lookup"
	"github.com/tidegate-cdc/tidegate/internal/geometry"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// blockCommits makes commits of other sessions wait for a synchronous standby that does not exist, until release is called.
func blockCommits(t *testing.T, f *fixture) (release func()) {
	t.Helper()
	f.exec("SET synchronous_commit = local")
	testkit.SynchronousStandby(t, f.url, "nosuch")
	return func() { testkit.SynchronousStandby(t, f.url, "") }
}

// commitInBackground executes statements in a transaction of another session. It returns the xid, and commits in the background.
func commitInBackground(t *testing.T, f *fixture, statements ...string) (xid uint32, done <-chan error) {
	t.Helper()
	conn := testkit.Connect(t, f.url)
	tx, err := conn.Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	for _, sql := range statements {
		if _, err := tx.Exec(t.Context(), sql); err != nil {
			t.Fatalf("%s: %v", sql, err)
		}
	}
	if err := tx.QueryRow(t.Context(), "SELECT pg_current_xact_id()::xid").Scan(&xid); err != nil {
		t.Fatal(err)
	}
	finished := make(chan error, 1)
	go func() { finished <- tx.Commit(context.Background()) }()
	return xid, finished
}

func waitUntilBlocked(t *testing.T, f *fixture, xid uint32) {
	t.Helper()
	testkit.Eventually(t, patience, func() bool {
		return testkit.Value[bool](t, f.url,
			"SELECT count(*) = 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND backend_xid::text = $1", fmt.Sprint(xid))
	}, "commit of xid %d waits for a standby", xid)
}

func TestLookupWaitsForASynchronousCommit(t *testing.T) {
	f := newFixtureOn(t, testkit.Postgres(t), "id int PRIMARY KEY, version int, geom geometry")
	f.exec("INSERT INTO features VALUES (1, 1, 'SRID=4326;POINT(13.405 52.525)'), (2, 1, 'SRID=4326;POINT(3 3)')")
	release := blockCommits(t, f)
	defer release() // after a failure, the clean-up would wait for the standby too
	xid, committed := commitInBackground(t, f,
		"UPDATE features SET geom = 'SRID=4326;POINT(2.35 48.85)', version = 2 WHERE id = 1",
		"INSERT INTO features VALUES (77, 1, 'SRID=4326;POINT(1 1)')")
	waitUntilBlocked(t, f, xid)

	rows := []*lookup.Row{f.row("1", "2"), f.row("77", "1"), f.row("2", "1")}
	rows[0].XID, rows[1].XID = xid, xid
	f.batch(rows[2]) // connects, and gets a snapshot from before the commit
	point := f.row("77", "1")
	point.XID, point.Given, point.Geometry = xid, true, []byte("0101000020E6100000000000000000F03F000000000000F03F")
	done := make(chan error, 1)
	go func() { done <- f.lookup.Batch(t.Context(), []*lookup.Row{rows[2], rows[0], rows[1]}) }()
	given, alone := make(chan error, 1), open(t, f.url)
	if err := alone.Batch(t.Context(), []*lookup.Row{f.row("2", "1")}); err != nil { // it has a snapshot too
		t.Fatal(err)
	}
	null := f.row("78", "1")
	null.XID, null.Given = xid, true
	go func() { given <- alone.Batch(t.Context(), []*lookup.Row{point, null}) }()
	want := fmt.Sprintf("commit of xid %d waits for a synchronous standby", xid)
	for _, l := range []*lookup.Lookup{f.lookup, alone} {
		testkit.Eventually(t, patience, func() bool {
			wait, waiting := l.Waiting()
			return waiting && wait == lookup.Wait{Why: want, Cause: health.CauseCommitWaits}
		}, "the reported cause of the wait is: %s", want)
	}
	select {
	case err := <-done:
		t.Fatalf("looked up before the commit was visible: %v, %q", err, rows[1].Feature.Status)
	case err := <-given:
		t.Fatalf("returned a geometry from the WAL before the commit was visible: %v", err)
	default:
	}
	release()
	for _, c := range []<-chan error{committed, done, given} {
		if err := <-c; err != nil {
			t.Fatal(err)
		}
	}
	wantJSON(t, point.Feature, `{"type":"Point","coordinates":[1,1]}`)
	if null.Feature.Status != geometry.StatusNull {
		t.Errorf("status %q of a null", null.Feature.Status)
	}
	for i, at := range []string{"[2.35,48.85]", "[1,1]", "[3,3]"} {
		wantJSON(t, rows[i].Feature, `{"type":"Point","coordinates":`+at+`}`)
		if rows[i].Feature.Status != geometry.StatusOK {
			t.Errorf("feature %s: status %q", rows[i].ID, rows[i].Feature.Status)
		}
	}
	if wait, waiting := f.lookup.Waiting(); waiting {
		t.Errorf("still waiting: %s", wait.Why)
	}
}

func TestWaitForAStandbyIsGuessedWithoutPrivileges(t *testing.T) {
	f := newFixtureOn(t, testkit.Postgres(t), "id int PRIMARY KEY, version int, geom geometry")
	f.exec("CREATE ROLE reader LOGIN; GRANT SELECT ON features TO reader")
	release := blockCommits(t, f)
	xid, committed := commitInBackground(t, f, "INSERT INTO features VALUES (77, 1, 'SRID=4326;POINT(1 1)')")
	waitUntilBlocked(t, f, xid)
	reader := open(t, withRole(t, f.url, "reader"))
	row := f.row("77", "1")
	row.XID = xid
	done := make(chan error, 1)
	go func() { done <- reader.Batch(t.Context(), []*lookup.Row{row}) }()
	testkit.Eventually(t, patience, func() bool {
		wait, _ := reader.Waiting()
		return strings.HasSuffix(wait.Why, "it may wait for a synchronous standby")
	}, "a possible cause of the wait is reported")
	release()
	for _, c := range []<-chan error{committed, done} {
		if err := <-c; err != nil {
			t.Fatal(err)
		}
	}
	wantJSON(t, row.Feature, `{"type":"Point","coordinates":[1,1]}`)
}

func TestVisibleTransactionIsNotWaitedFor(t *testing.T) {
	f := newFixture(t, "id int PRIMARY KEY, version int, geom geometry")
	old := testkit.Connect(t, f.url) // an older open transaction must not matter
	if _, err := old.Exec(t.Context(), "BEGIN; SELECT pg_current_xact_id()"); err != nil {
		t.Fatal(err)
	}
	xid, committed := commitInBackground(t, f, "INSERT INTO features VALUES (1, 1, 'SRID=4326;POINT(1 1)'), (2, 1, NULL)",
		"SAVEPOINT a", "UPDATE features SET version = 2", "RELEASE a")
	if err := <-committed; err != nil {
		t.Fatal(err)
	}
	current, stale := f.row("1", "2"), f.row("1", "3")
	gone := f.row("9", "1")
	current.XID, stale.XID, gone.XID = xid, xid, xid
	f.batch(current, stale, gone)
	for i, want := range []geometry.Status{geometry.StatusOK, geometry.StatusStale, geometry.StatusMissing} {
		if got := []*lookup.Row{current, stale, gone}[i].Feature.Status; got != want {
			t.Errorf("row %d: status %q, want %q", i, got, want)
		}
	}
}
