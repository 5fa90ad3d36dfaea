package slot

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// maxStopTime is the longest that a fast shutdown may take with a session connected.
const maxStopTime = 5 * time.Second

// watch runs Watch. It returns a channel that receives the time of each reported shutdown, and one that receives Watch's error.
func watch(t *testing.T, c Config) (shutdowns chan time.Time, done chan error) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	shutdowns, done = make(chan time.Time, 10), make(chan error, 1)
	go func() { done <- Watch(ctx, c, func() { shutdowns <- time.Now() }) }()
	t.Cleanup(cancel)
	awaitWatcher(t, c, 0)
	return shutdowns, done
}

// awaitWatcher waits for the connection of Watch, and returns its PID. It ignores the connection with the given pid.
func awaitWatcher(t *testing.T, c Config, pid int) (watcher int) {
	t.Helper()
	testkit.Eventually(t, patience, func() bool {
		watcher = testkit.Value[int](t, c.URL, `SELECT coalesce(max(pid), 0) FROM pg_stat_activity
			WHERE application_name = $1 AND pid <> $2`, cutName("tidegate_"+c.Slot+"_watch"), pid)
		return watcher != 0
	}, "the watcher is connected")
	return watcher
}

func awaitShutdown(t *testing.T, shutdowns chan time.Time) {
	t.Helper()
	select {
	case <-shutdowns:
	case <-time.After(testkit.Patience(patience)):
		t.Fatal("the shutdown is not reported")
	}
}

func TestIdleSessionDoesNotDelayAShutdown(t *testing.T) {
	pg := testkit.Postgres(t)
	c := newSlot(t, pg)
	r := startSession(t, c, &recorder{confirms: true})
	insert(t, c, "one")
	testkit.Eventually(t, patience, func() bool { return r.Progress().Confirmed >= lsnOf(t, c, currentLSN) }, "all is confirmed")
	if took := pg.Stop(t, testkit.Fast); took > testkit.Patience(maxStopTime) {
		t.Fatalf("the stop took %s", took)
	} else {
		t.Logf("the stop took %s", took)
	}
	if err := r.wait(t); !Transient(err) {
		t.Fatalf("Run: %v", err)
	}
}

// TestWatchKeepsABlockedSessionFromDelayingAShutdown leaves rows unconfirmed. Without Watch, a shutdown would wait for them.
func TestWatchKeepsABlockedSessionFromDelayingAShutdown(t *testing.T) {
	pg := testkit.Postgres(t)
	c := newSlot(t, pg)
	rec := &recorder{confirms: true}
	rec.full.Store(true)
	r := startSession(t, c, rec)
	shutdowns, _ := watch(t, c)
	testkit.Exec(t, c.URL, `INSERT INTO outbox (payload) SELECT repeat('x', 1000) FROM generate_series(1, 20000)`)
	go func() {
		<-shutdowns
		r.cancel()
		<-r.done
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		defer cancel()
		_ = r.Finish(ctx)
	}()
	if took := pg.Stop(t, testkit.Fast); took > testkit.Patience(maxStopTime) {
		t.Fatalf("the stop took %s", took)
	} else {
		t.Logf("the stop took %s", took)
	}
	pg.Start(t)
	rec = &recorder{confirms: true}
	again := startSession(t, c, rec)
	awaitRows(t, rec, 20000)
	again.stop(t)
}

func TestWatchReportsEachShutdownOnce(t *testing.T) {
	pg := testkit.Postgres(t)
	c := newConfig(t, pg)
	shutdowns, _ := watch(t, c)
	for range 2 {
		pg.Stop(t, testkit.Fast)
		awaitShutdown(t, shutdowns)
		pg.Start(t)
		awaitWatcher(t, c, 0)
	}
	if n := len(shutdowns); n != 0 {
		t.Fatalf("%d more shutdowns were reported", n)
	}
}

// If the server shuts down again while Watch reconnects, it ends that connection too. Only the
// SQLSTATE shows that this is another shutdown.
func TestShutdownWhileWatchReconnectsIsReported(t *testing.T) {
	for _, e := range []struct {
		code           string
		reported, want bool
	}{
		{"57P01", false, true},
		{"57P01", true, true}, // it had accepted our connection, so it was up in between
		{"57P03", false, true},
		{"57P03", true, false}, // the same shutdown, or the start after it
		{"08006", false, false},
	} {
		err := fmt.Errorf("connect: %w", &pgconn.PgError{Code: e.code})
		if got := beginsToStop(err, e.reported); got != e.want {
			t.Errorf("%s, reported %v: %v", e.code, e.reported, got)
		}
	}
}

func TestWatchReconnectsAfterALostConnection(t *testing.T) {
	pg := testkit.Postgres(t)
	c := newConfig(t, pg)
	direct := c
	proxy, through := testkit.ProxyURL(t, c.URL)
	c.URL = through
	shutdowns, _ := watch(t, c)
	pid := awaitWatcher(t, direct, 0)
	proxy.Cut()
	awaitWatcher(t, direct, pid)
	if n := len(shutdowns); n != 0 {
		t.Fatalf("a lost connection was reported as a shutdown")
	}
	pg.Stop(t, testkit.Fast)
	awaitShutdown(t, shutdowns)
}

func TestWatchDetectsAServerThatStopsAnswering(t *testing.T) {
	c := newConfig(t, testkit.SharedPostgres(t))
	proxy, through := testkit.ProxyURL(t, c.URL)
	c.URL = through
	conn, err := ConnectSQL(t.Context(), c, "watch")
	if err != nil {
		t.Fatal(err)
	}
	defer pgsession.Close(conn)
	done := make(chan error, 1)
	go func() {
		done <- watchOne(context.Background(), conn, 20*time.Millisecond, testkit.Patience(500*time.Millisecond))
	}()
	passed := proxy.Passed()
	testkit.Eventually(t, patience, func() bool { return proxy.Passed() > passed+20 }, "the server is queried repeatedly")
	select {
	case err := <-done:
		t.Fatalf("Watch ended although the server answers: %v", err)
	default:
	}
	proxy.Swallow()
	if err := <-done; !Transient(err) || beginsToStop(err, false) {
		t.Fatalf("watchOne: %v", err)
	}
}

func TestWatchEndsWhenCancelledOrRefused(t *testing.T) {
	c := newConfig(t, testkit.SharedPostgres(t))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := Watch(ctx, c, func() {}); !errors.Is(err, context.Canceled) {
		t.Fatalf("Watch: %v", err)
	}
	c.URL = replaceDatabase(t, c.URL, "nowhere")
	var refused *RefusedError
	if err := Watch(t.Context(), c, func() {}); !errors.As(err, &refused) {
		t.Fatalf("Watch: %v", err)
	}
}
