package pgsession_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/slot"
)

// silent is a connection with a Silence that soon asks.
type silent struct {
	*pgconn.PgConn
	probes atomic.Int64
	// unknown holds the last argument of Silence.Unknown.
	unknown atomic.Value
	// lock holds that of Silence.Locked.
	lock atomic.Value
}

// connectSilent connects to url. Its probes log in with the credentials of probeURL.
func connectSilent(t *testing.T, url, probeURL string) *silent {
	t.Helper()
	config, err := pgconn.ParseConfig(url)
	if err != nil {
		t.Fatal(err)
	}
	config.RuntimeParams["application_name"] = "silent"

	s := &silent{}
	s.unknown.Store("")
	s.lock.Store("")
	pgsession.Silence{
		After: 50 * time.Millisecond, ProbeTimeout: testkit.Patience(time.Second),
		Login: func(_ context.Context, connect func(url string) error) error {
			s.probes.Add(1)
			return connect(probeURL)
		},
		Unknown: func(why string) { s.unknown.Store(why) },
		Locked:  func(lock string) { s.lock.Store(lock) },
	}.Watch(config)

	if s.PgConn, err = pgconn.ConnectConfig(t.Context(), config); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = s.Close(context.Background()) })
	return s
}

func (s *silent) start(t *testing.T, sql string) <-chan error {
	done := make(chan error, 1)
	var running sync.WaitGroup
	running.Go(func() { done <- s.Exec(t.Context(), sql).Close() })
	t.Cleanup(running.Wait) // before the connection is closed
	return done
}

// outlastsProbes waits for more questions than a connection without a statement would survive.
func (s *silent) outlastsProbes(t *testing.T, done <-chan error) {
	t.Helper()
	enough := s.probes.Load() + 3
	testkit.Eventually(t, time.Minute, func() bool { return len(done) > 0 || s.probes.Load() >= enough }, "the server is asked three times")
	if len(done) > 0 {
		t.Fatalf("the statement has ended: %v", <-done)
	}
}

func isMarked(request []byte) bool { return bytes.Contains(request, []byte("marked")) }

func wantUnanswered(t *testing.T, done <-chan error) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool { return len(done) > 0 }, "the statement ends")
	if err := <-done; !errors.Is(err, pgsession.ErrUnanswered) || !slot.Transient(err) {
		t.Errorf("got %v, want the transient ErrUnanswered", err)
	}
}

func TestALostRequestOrAnswerEndsTheStatement(t *testing.T) {
	directAndPooled(t, func(t *testing.T, _, url string) {
		proxy, through := testkit.ProxyURL(t, url)
		for _, hold := range []func(func([]byte) bool) *testkit.Hold{proxy.HoldRequest, proxy.HoldAnswer} {
			conn := connectSilent(t, through, through)
			hold(isMarked)
			wantUnanswered(t, conn.start(t, "BEGIN; SELECT 'marked'"))
			if !conn.IsClosed() {
				t.Error("the connection is still open")
			}
		}
	})
}

func TestAServerThatAnswersNoLoginEndsTheStatement(t *testing.T) {
	testkit.RealClock(t, "the timeouts of two probes")
	t.Parallel()
	proxy, url := testkit.ProxyURL(t, testkit.SharedPostgres(t).PlainDatabase(t))
	conn := connectSilent(t, url, url)
	proxy.Swallow()
	wantUnanswered(t, conn.start(t, "SELECT 1"))
}

func TestAStatementAtWorkKeepsItsConnection(t *testing.T) {
	t.Parallel()
	direct := testkit.SharedPostgres(t).PlainDatabase(t)
	holder := testkit.Connect(t, direct)
	for name, url := range map[string]string{
		"direct":                    direct,
		"pooled":                    testkit.PgBouncer(t, direct),
		"with the client's address": testkit.PgBouncer(t, direct, "application_name_add_host = 1"),
	} {
		t.Run(name, func(t *testing.T) {
			exec(t, holder, "SELECT pg_advisory_lock(1)")
			conn := connectSilent(t, url, url)
			done := conn.start(t, "SELECT pg_advisory_xact_lock(1)")
			conn.outlastsProbes(t, done)
			if lock, want := fmt.Sprint(conn.lock.Load()), fmt.Sprint("locked by pid ", holder.PgConn().PID()); !strings.Contains(lock, want) {
				t.Errorf("the lock is named as %q, want %q", lock, want)
			}

			exec(t, holder, "SELECT pg_advisory_unlock(1)")
			if err := <-done; err != nil {
				t.Error(err)
			}
			if lock := conn.lock.Load(); lock != "" {
				t.Errorf("the lock is still named: %s", lock)
			}
		})
	}
}

func TestAnotherHostThatIsOffEndsNoStatement(t *testing.T) {
	t.Parallel()
	direct := testkit.SharedPostgres(t).PlainDatabase(t)
	holder := testkit.Connect(t, direct)
	exec(t, holder, "SELECT pg_advisory_lock(1)")

	off, _ := testkit.ProxyURL(t, direct)
	both := strings.Replace(direct, "@", "@"+off.Address()+",", 1)
	off.Refuse()
	conn := connectSilent(t, both, both)
	off.Swallow()

	done := conn.start(t, "SELECT pg_advisory_lock(1)")
	conn.outlastsProbes(t, done)
	exec(t, holder, "SELECT pg_advisory_unlock(1)")
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestAFullPoolEndsNoStatementIfOnlyAPrimaryIsAccepted(t *testing.T) {
	t.Parallel()
	direct := testkit.SharedPostgres(t).PlainDatabase(t)
	holder := testkit.Connect(t, direct)
	exec(t, holder, "SELECT pg_advisory_lock(1)")

	onePlace := testkit.PgBouncer(t, direct, "max_db_connections = 1")
	address, parameters, _ := strings.Cut(onePlace, "?")
	onePlace = address + "?" + strings.TrimSuffix("target_session_attrs=read-write&"+parameters, "&")
	conn := connectSilent(t, onePlace, onePlace)

	done := conn.start(t, "SELECT pg_advisory_xact_lock(1)")
	testkit.Eventually(t, time.Minute, func() bool { return len(done) > 0 || conn.unknown.Load() != "" }, "the server has been asked")
	exec(t, holder, "SELECT pg_advisory_unlock(1)")
	if err := <-done; err != nil {
		t.Error(err)
	}
}

func TestAnotherSessionAtWorkDoesNotHideALostAnswer(t *testing.T) {
	t.Parallel()
	direct := testkit.SharedPostgres(t).PlainDatabase(t)
	exec(t, testkit.Connect(t, direct), "SELECT pg_advisory_lock(1)")
	namesake := connectSilent(t, direct, direct)
	namesake.outlastsProbes(t, namesake.start(t, "SELECT pg_advisory_lock(1)"))

	proxy, through := testkit.ProxyURL(t, direct)
	proxy.HoldAnswer(isMarked)
	wantUnanswered(t, connectSilent(t, through, direct).start(t, "SELECT 'marked'"))
}

func TestAStatementWaitsWhileTheServerCannotTell(t *testing.T) {
	t.Parallel()
	direct := testkit.SharedPostgres(t).PlainDatabase(t)
	onePlace := testkit.PgBouncer(t, direct, "max_db_connections = 1")
	for _, c := range []struct{ why, url, probeURL, before string }{
		{"track_activities is off", direct, direct, "SET track_activities = off"},
		{"is refused", direct, strings.Replace(direct, "://", "://absent_", 1), "SELECT 1"},
		{"pool of a pooler is full", onePlace, onePlace, "BEGIN"},
	} {
		t.Run(c.why, func(t *testing.T) {
			if c.url == onePlace {
				testkit.RealClock(t, "the timeouts of probes")
			}
			t.Parallel()
			proxy, through := testkit.ProxyURL(t, c.url)
			conn := connectSilent(t, through, c.probeURL)
			if err := <-conn.start(t, c.before); err != nil {
				t.Fatal(err)
			}

			hold := proxy.HoldAnswer(isMarked)
			done := conn.start(t, "SELECT 'marked'")
			conn.outlastsProbes(t, done)
			if why, _ := conn.unknown.Load().(string); !strings.Contains(why, c.why) {
				t.Errorf("the reported reason is %q, want one with %q", why, c.why)
			}

			hold.Release()
			if err := <-done; err != nil || conn.unknown.Load() != "" {
				t.Errorf("after the answer: %v, and the reason is %q", err, conn.unknown.Load())
			}
		})
	}
}
