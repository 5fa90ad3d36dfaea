package pgsession_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/slot"
)

func connectWatched(t *testing.T, url string, limits pgsession.Waits) *pgx.Conn {
	t.Helper()
	conn, err := slot.ConnectSQL(t.Context(), slot.Config{URL: url, Slot: "test", Waits: limits}, "watched")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close(t.Context()) })
	return conn
}

// directAndPooled runs a test with a new database, and the URL through which it is read.
func directAndPooled(t *testing.T, test func(t *testing.T, direct, url string)) {
	t.Helper()
	t.Parallel()
	for _, way := range []string{"direct", "pooled"} {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			direct := testkit.SharedPostgres(t).PlainDatabase(t)
			url := direct
			if way == "pooled" {
				url = testkit.PgBouncer(t, direct)
			}
			test(t, direct, url)
		})
	}
}

func TestALockTimeoutNamesTheLockAndItsHolder(t *testing.T) {
	testkit.RealClock(t, "lock timeouts")
	directAndPooled(t, func(t *testing.T, direct, url string) {
		testkit.Exec(t, direct, "CREATE TABLE locked (); CREATE TABLE queued (); CREATE TABLE unrelated ()")
		bystander, holder, migration := testkit.Connect(t, direct), testkit.Connect(t, direct), testkit.Connect(t, direct)
		exec(t, bystander, "BEGIN; LOCK unrelated")
		exec(t, holder, "BEGIN; LOCK locked; TABLE queued")
		migrated := make(chan error, 1)
		go func() { migrated <- migration.PgConn().Exec(t.Context(), "ALTER TABLE queued ADD note text").Close() }()
		const waiting = "SELECT count(*) FROM pg_locks WHERE NOT granted AND database = (SELECT oid FROM pg_database WHERE datname = current_database())"
		testkit.Eventually(t, time.Minute, func() bool { return testkit.Value[int](t, direct, waiting) == 1 }, "the migration waits")

		conn := connectWatched(t, url, pgsession.Waits{Lock: testkit.Patience(time.Second), Answer: time.Minute})
		for table, want := range map[string]string{
			"locked": fmt.Sprintf("public.locked is locked by pid %d (AccessExclusiveLock", holder.PgConn().PID()),
			"queued": fmt.Sprintf("which waits for pid %d", holder.PgConn().PID()),
		} {
			_, err := conn.Exec(t.Context(), "TABLE "+table)
			if !pgsession.IsLockTimeout(err) || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want a lock timeout with %q", err, want)
			}
		}
		if requests := testkit.Value[int](t, direct, waiting); requests != 1 {
			t.Errorf("%d requests for a lock wait, want only that of the migration", requests)
		}

		exec(t, conn, "SELECT 1")
		exec(t, holder, "ROLLBACK")
		if err := <-migrated; err != nil {
			t.Fatal(err)
		}
	})
}

func TestASlowStatementGoesOnWhileTheServerAnswers(t *testing.T) {
	testkit.RealClock(t, "a slow statement")
	directAndPooled(t, func(t *testing.T, _, url string) {
		limit := testkit.Patience(time.Second)
		conn := connectWatched(t, url, pgsession.Waits{Lock: limit, Answer: limit})
		exec(t, conn, fmt.Sprintf("SELECT pg_sleep(%f)", 2*limit.Seconds()))
	})
}

func TestEachConnectionOfAConfigurationHasItsOwnWatch(t *testing.T) {
	t.Parallel()
	proxy, url := testkit.ProxyURL(t, testkit.SharedPostgres(t).PlainDatabase(t))
	config, err := pgconn.ParseConfig(url)
	if err != nil {
		t.Fatal(err)
	}
	pgsession.Silence{After: 50 * time.Millisecond, ProbeTimeout: time.Minute}.Watch(config)
	connect := func() *silent {
		pg, err := pgconn.ConnectConfig(t.Context(), config.Copy())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = pg.Close(t.Context()) })
		return &silent{PgConn: pg}
	}
	first, second := connect(), connect()

	proxy.HoldAnswer(isMarked)
	wantUnanswered(t, first.start(t, "SELECT 'marked'"))
	if err := <-second.start(t, "SELECT 1"); err != nil {
		t.Errorf("the other connection: %v", err)
	}
}

func TestAStatementEndsWhenTheServerStopsAnswering(t *testing.T) {
	t.Parallel()
	proxy, url := testkit.ProxyURL(t, testkit.SharedPostgres(t).PlainDatabase(t))
	conn := connectWatched(t, url, pgsession.Waits{Lock: time.Minute, Answer: testkit.Patience(time.Second)})
	proxy.Swallow()

	_, err := conn.Exec(t.Context(), "SELECT 1")
	if !errors.Is(err, os.ErrDeadlineExceeded) || !slot.Transient(err) || !strings.Contains(err.Error(), "wait for PostgreSQL at") {
		t.Errorf("got %v, want a timeout that names the server", err)
	}
}

// A tunnel may refuse a further connection, and a balancer may lead it to another server.
func TestARefusedProbeDoesNotEndAStatementOfACommandThatOnlyLooks(t *testing.T) {
	t.Parallel()
	url := testkit.SharedPostgres(t).PlainDatabase(t)
	config, err := pgconn.ParseConfig(url)
	if err != nil {
		t.Fatal(err)
	}
	var s silent
	dial := config.DialFunc
	config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		if s.probes.Add(1) > 1 {
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		}
		return dial(ctx, network, address)
	}
	if s.PgConn, err = (pgsession.Waits{Answer: 100 * time.Millisecond}).Open(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close(t.Context()) })

	holder := testkit.Connect(t, url)
	exec(t, holder, "SELECT pg_advisory_lock(1)")
	done := s.start(t, "SELECT pg_advisory_lock(1)")
	s.outlastsProbes(t, done)
	exec(t, holder, "SELECT pg_advisory_unlock(1)")
	if err := <-done; err != nil {
		t.Error(err)
	}
}
