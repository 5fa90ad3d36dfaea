package poller_test

import (
	"bytes"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

func TestAPollWithoutRowsOpensNoTransaction(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	proxy, through := testkit.ProxyURL(t, e.role.URL)
	var searches, locks atomic.Int64
	proxy.BeforeSending(func(data []byte) {
		searches.Add(int64(bytes.Count(data, []byte("WITH heads"))))
		locks.Add(int64(bytes.Count(data, []byte("EXPLAIN UPDATE"))))
	})
	e.start(strings.Replace(pollConfig, "{{.PG}}", through, 1) + "poll: {min_delay: 1ms, max_delay: 1ms}")

	testkit.Eventually(t, time.Minute, func() bool { return searches.Load() >= 100 }, "the bridge polls")
	if locked := locks.Load(); locked > searches.Load()/2 {
		t.Errorf("the table was locked %d times for %d polls", locked, searches.Load())
	}
	e.Insert("a", 1, 10)
	e.WantEvents("a", "1")
}

func TestARowThatMayNoLongerBeMarkedIsNotPublished(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.Insert("a", 1, 10)
	b := e.start(pollConfig)
	e.wantUnpublished("")

	e.role.Expect("permission denied for table outbox")
	testkit.Exec(t, e.URL, "REVOKE UPDATE ON outbox FROM "+e.role.Name)
	e.Insert("a", 2, 10)
	// A bridge whose session has worked tries again, and any other exits.
	isRefused := func() bool { return b.log.has("permission denied") || len(b.done) > 0 }
	testkit.Eventually(t, time.Minute, isRefused, "the bridge meets the refusal")
	e.WantEvents("a", "1")
}

func TestWatchersUseTheConnectionOfAnIdlePoller(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.start(strings.Replace(pollConfig, "duplicate_window: 2s", "duplicate_window: 2s, max_age: 20s", 1)) // consumers are read each second

	const lent = `SELECT EXISTS (SELECT FROM pg_stat_activity
		WHERE datname = current_database() AND application_name LIKE '%\_poll' AND query LIKE '%tidegate\_inbox%')`
	testkit.Eventually(t, time.Minute, func() bool { return testkit.Value[bool](t, e.URL, lent) }, "a poller lends its connection")
	e.Insert("a", 1, 10)
	e.WantEvents("a", "1")
}

func TestAWatcherThatBreaksALentConnectionEndsNoSession(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	b := e.start(pollConfig)
	const pollers = `SELECT count(*) FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE '%\_poll' AND pid <> $1`
	e.Insert("a", 1, 10)
	e.wantUnpublished("")

	var lent *pgx.Conn
	testkit.Eventually(t, time.Minute, func() bool { lent = b.Resources.Source.Loans.Borrow(); return lent != nil }, "a poller lends its connection")
	var waits string
	noError(t, lent.QueryRow(t.Context(), "SELECT current_setting('lock_timeout') || current_setting('enable_sort')").Scan(&waits))
	if waits != "0on" {
		t.Errorf("the borrower has the settings %q", waits)
	}
	broken := lent.PgConn().PID()
	noError(t, lent.Close(t.Context()))
	b.Resources.Source.ReturnSQL(t.Context(), lent)

	testkit.Eventually(t, time.Minute, func() bool { return testkit.Value[int](t, e.URL, pollers, broken) == 3 }, "the poller connects again")
	e.Insert("a", 2, 10)
	e.WantEvents("a", "1 2")
	if b.log.has("session failed") {
		t.Error("the session has ended")
	}
}
