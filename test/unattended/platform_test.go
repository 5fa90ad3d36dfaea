package unattended_test

import (
	"context"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// One commit waits for a replica that is gone. Then the setting becomes "*", as under Patroni.
func TestBridgeNeverReleasesACommit(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Postgres: []testkit.PGOption{testkit.Conf("wal_sender_timeout", "6s")}, Setup: "CREATE TABLE other (n int)"})
	testkit.Exec(t, s.URL, "GRANT pg_monitor TO "+s.Role.Name)
	bridge := s.Start(t)
	bridge.WaitLog(t, timeout, "initial copy complete")
	testkit.SynchronousStandby(t, s.URL, "gone")
	returned := make(chan error, 2)
	waits := func(n int) bool {
		return testkit.Value[int](t, s.URL, "SELECT count(*)::int FROM pg_stat_activity WHERE wait_event = 'SyncRep'") == n
	}
	commit := func(level, write string) {
		conn := testkit.Connect(t, s.URL)
		go func() {
			_, err := conn.Exec(context.Background(), "SET synchronous_commit = "+level+"; "+write)
			returned <- err
		}()
	}
	commit("on", "INSERT INTO other VALUES (1)") // an event would keep its LSN from being confirmed
	testkit.Eventually(t, timeout, func() bool { return waits(1) }, "the commit waits")
	const reported = "SELECT concat(max(reply_time)) FROM pg_stat_replication"
	for range 2 { // without the wait, these status updates would confirm the commit
		before := testkit.Value[string](t, s.URL, reported)
		testkit.Eventually(t, timeout, func() bool { return testkit.Value[string](t, s.URL, reported) != before }, "the bridge sends a status update")
	}

	testkit.SynchronousStandby(t, s.URL, "*")
	commit("remote_write", insert)
	testkit.Eventually(t, timeout, func() bool {
		status, text := bridge.Get(t, "/status")
		return len(returned) > 0 || status == http.StatusOK && strings.Contains(text, "synchronous_standby_names") && waits(2) &&
			testkit.Value[bool](t, s.URL, "SELECT NOT EXISTS (SELECT FROM pg_stat_replication)")
	}, "the bridge disconnects, and says why")
	if len(returned) > 0 {
		t.Fatal("a commit has returned without a replica")
	}

	testkit.SynchronousStandby(t, s.URL, "")
	for range 2 {
		if err := <-returned; err != nil {
			t.Fatal(err)
		}
	}
	awaitRows(t, s, bridge, "the wait")
	wantClean(t, s)
}

func TestBridgeWaitsForSubjectsThatAControllerRemoves(t *testing.T) {
	eachKind(t, func(t *testing.T, mode env.Mode) {
		s := env.New(t, env.Options{Mode: mode})
		setSubjects := func(subjects ...string) {
			stream, err := s.JS.Stream(t.Context(), env.Stream)
			if err != nil {
				t.Fatal(err)
			}
			config := stream.CachedInfo().Config
			config.Subjects = subjects
			if _, err := s.JS.UpdateStream(t.Context(), config); err != nil {
				t.Fatal(err)
			}
		}
		bridge := s.Start(t)
		setSubjects("elsewhere")
		testkit.Exec(t, s.URL, insert)
		awaitRows(t, s, bridge, "the removal, which it may undo")
		env.Stop(t, bridge)

		s.Env = map[string]string{"TIDEGATE_STREAMS": `[{"name": "OUTBOX", "create": false}]`}
		bridge = s.Start(t)
		setSubjects("elsewhere")
		testkit.Exec(t, s.URL, insert)
		// The first retry follows the session that has noticed it. The next ones follow sessions that could not begin.
		testkit.Eventually(t, timeout, func() bool { return strings.Count(bridge.Log(), `"retry_in"`) >= 3 }, "the bridge keeps trying")
		setSubjects("outbox.>")
		awaitRows(t, s, bridge, "the removal, which it may not undo")
		wantClean(t, s)
	})
}

func TestCleanStopSparesTheWaitAfterARestartOfPostgres(t *testing.T) {
	const waits = "waiting a few seconds"
	eachKind(t, func(t *testing.T, mode env.Mode) {
		s := env.New(t, env.Options{Mode: mode})
		bridge := s.Start(t)
		testkit.Exec(t, s.URL, insert)
		s.AwaitConfirmed(t, timeout)
		env.Stop(t, bridge)
		s.PG.Restart(t, testkit.Fast)
		started := time.Now()
		if bridge = s.Start(t); strings.Contains(bridge.Log(), waits) {
			t.Error("the bridge waits after a clean stop")
		}
		testkit.Exec(t, s.URL, insert)
		s.AwaitConfirmed(t, timeout)
		bridge.Kill(t)
		s.PG.Restart(t, testkit.Fast)
		bridge = s.Launch(t)
		decided := regexp.MustCompile(waits + `|"msg":"(streaming|polling)"`)
		testkit.Eventually(t, timeout, func() bool { return decided.MatchString(bridge.Log()) }, "the bridge waits or publishes")
		// On a busy machine, the killed bridge's record may have expired by now.
		if !strings.Contains(bridge.Log(), waits) && time.Since(started) < 8*time.Second {
			t.Error("the bridge does not wait after a kill")
		}
	})
}

func TestServerMayRefuseTheNamesOfWALFiles(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Setup: `ALTER FUNCTION pg_catalog.pg_walfile_name(pg_lsn) RENAME TO refused;
		CREATE FUNCTION pg_catalog.pg_walfile_name(pg_lsn) RETURNS text LANGUAGE plpgsql AS 'BEGIN RAISE feature_not_supported; END'`})
	bridge := s.Start(t)
	testkit.Exec(t, s.URL, insert)
	awaitRows(t, s, bridge, "the start")
}
