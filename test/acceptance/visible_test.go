package acceptance_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// movedFeatures is the number of transactions that wait for the standby at once.
const movedFeatures = 5

// TestFeatureIsPublishedWhenItsCommitIsVisible: the walsender sends a commit before other sessions can see it, and long before if
// the commit waits for a synchronous standby that does not exist. The event must wait until the commit is visible, without
// delaying a shutdown of PostgreSQL. `make faults` lets it wait for 30 s. The test bounds elapsed time, so it does not run beside
// other tests of the package.
func TestFeatureIsPublishedWhenItsCommitIsVisible(t *testing.T) {
	for _, geometry := range []string{"lookup", "wal"} {
		t.Run(geometry, func(t *testing.T) {
			publishedWhenVisible(t, geometry)
		})
	}
}

func publishedWhenVisible(t *testing.T, geometry string) {
	hold := time.Second
	if os.Getenv("ROUNDS") != "" {
		hold = 30 * time.Second
	}
	s := featureSystemOn(t, testkit.Postgres(t))
	s.config = strings.Replace(s.config, "kind: feature", "kind: feature\n    geometry: "+geometry, 1)
	s.grant(t, nil)
	testkit.Exec(t, s.url, "ALTER TABLE features REPLICA IDENTITY DEFAULT") // so that a move is one message
	p := s.launch(t, change{"TIDEGATE_HTTP_READY_GRACE": "100ms"})
	p.WaitLog(t, 30*time.Second, `"msg":"streaming"`)
	for i := range movedFeatures {
		s.createFeature(t, fmt.Sprint(i), "'SRID=4326;POINT(13.405 52.525)'")
	}
	testkit.Eventually(t, 30*time.Second, func() bool { return len(s.readStream(t, "GEO")) == movedFeatures }, "the features are published")

	testkit.SynchronousStandby(t, s.url, "nosuch")
	committed := s.moveFeatures(t, 2)
	s.awaitReportedWait(t, p)
	<-time.After(hold) // no timeout of the bridge may end its wait
	if n := len(s.readStream(t, "GEO")); n != movedFeatures {
		t.Errorf("%d events were published before their commits were visible", n-movedFeatures)
	}
	began := time.Now()
	testkit.SynchronousStandby(t, s.url, "")
	for range movedFeatures {
		if err := <-committed; err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, 30*time.Second, func() bool { return len(s.readStream(t, "GEO")) == 2*movedFeatures }, "the events are published")
	t.Logf("held for %s; all stored %s after the name was removed", hold, time.Since(began).Round(time.Millisecond))

	testkit.SynchronousStandby(t, s.url, "nosuch")
	s.moveFeatures(t, 3)
	s.awaitReportedWait(t, p)
	took := s.pg.Stop(t, testkit.Fast)
	t.Logf("the fast shutdown took %s", took.Round(time.Millisecond))
	if took > 5*time.Second {
		t.Errorf("the fast shutdown took %s", took)
	}
	s.pg.Start(t)
	testkit.SynchronousStandby(t, s.url, "")

	stored, bodies := s.featureEvents(t, p, 3*movedFeatures)
	for i, body := range bodies {
		wantMember(t, body, "geometry_status", `"ok"`)
		event, geometry := body["event_version"].(json.Number), body["geometry_version"].(json.Number)
		if event != geometry {
			t.Errorf("%s: version %s has the geometry of version %s", stored[i].Subject, event, geometry)
		}
	}
}

// moveFeatures updates every feature to its next version, each in its own session, and returns when all commits wait for the standby.
func (s *system) moveFeatures(t *testing.T, version int) (committed <-chan error) {
	t.Helper()
	var moves []string
	for i := range movedFeatures {
		moves = append(moves, fmt.Sprintf(`UPDATE features SET version = %[2]d, geom = 'SRID=4326;POINT(%[2]d 1)' WHERE id = '%[1]d';
			INSERT INTO feature_outbox (feature_id, feature_version, event_type) VALUES ('%[1]d', %[2]d, 'moved')`, i, version))
	}
	return s.blockCommits(t, moves...)
}

// blockCommits runs transactions that begin by updating features, and returns when all their commits wait for the standby.
func (s *system) blockCommits(t *testing.T, transactions ...string) (committed <-chan error) {
	t.Helper()
	done := make(chan error, len(transactions))
	for _, sql := range transactions {
		conn, err := pgx.Connect(t.Context(), s.url)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close(context.Background()) })
		go func() {
			_, err := conn.Exec(context.Background(), sql)
			done <- err
		}()
	}
	testkit.Eventually(t, 20*time.Second, func() bool {
		return testkit.Value[int](t, s.url, "SELECT count(*)::int FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE 'UPDATE features%'") == len(transactions)
	}, "the commits wait")
	return done
}

// awaitReportedWait waits until the bridge reports what it is waiting for.
func (s *system) awaitReportedWait(t *testing.T, p *testkit.Process) {
	t.Helper()
	var text string
	testkit.Eventually(t, 30*time.Second, func() bool {
		_, text = p.Get(t, "/readyz")
		return strings.Contains(text, "commit of xid") && strings.Contains(text, "synchronous standby")
	}, "/readyz reports that the bridge waits for the commits: %s", text)
}
