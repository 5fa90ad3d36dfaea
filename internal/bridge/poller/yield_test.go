package poller_test

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The application holds one lock, the bridge waits for it, and the application needs another one, as in REINDEX.
func TestBatchYieldsToTheApplication(t *testing.T) {
	for name, steps := range map[string][2]string{
		"table": {"LOCK outbox IN SHARE MODE", "REINDEX TABLE outbox"},
		"rows":  {"SELECT FROM outbox WHERE event_type = '2' FOR UPDATE", "SELECT FROM outbox FOR UPDATE"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newParkingEnv(t)
			e.Insert("a", 1, 10)
			e.Insert("a", 2, 10)
			app := testkit.Connect(t, e.URL)
			_, err := app.Exec(t.Context(), "BEGIN; "+steps[0])
			noError(t, err)
			e.start(pollConfig)
			// A session looks for a deadlock once, after a second. From then on the application would be the victim.
			var since time.Time
			testkit.Eventually(t, time.Minute, func() bool {
				waits := testkit.Value[bool](t, e.URL, "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock')")
				if waits && since.IsZero() {
					since = time.Now()
				}
				return waits && time.Since(since) > 1200*time.Millisecond
			}, "the bridge waits for the lock")
			_, err = app.Exec(t.Context(), steps[1]+"; COMMIT")
			noError(t, err)
			e.wantUnpublished("")
			e.WantEvents("a", "1 2")
		})
	}
}

func TestDroppedUnmappedColumnDoesNotStopPolling(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	testkit.Exec(t, e.URL, "ALTER TABLE outbox ADD extra text")
	e.Insert("a", 1, 10)
	e.start(pollConfig)
	e.wantUnpublished("")
	testkit.Exec(t, e.URL, "ALTER TABLE outbox DROP extra")
	e.Insert("a", 2, 10)
	e.WantEvents("a", "1 2")
}
