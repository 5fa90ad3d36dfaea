package poller_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/operate/doctor"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The application holds one lock, the bridge waits for it, and the application needs another one, as in REINDEX.
func TestBatchYieldsToTheApplication(t *testing.T) {
	testkit.RealClock(t, "deadlock_timeout")
	t.Parallel()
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

func TestBatchThatPostgresHoldsUpDoesNotBlameNATS(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const slowTrigger = `CREATE FUNCTION slow() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(600); RETURN NULL; END';
		CREATE TRIGGER slow AFTER UPDATE ON outbox EXECUTE FUNCTION slow()`
	for fault, statement := range map[string]string{"lock": "BEGIN; UPDATE outbox SET payload = payload", "slow": slowTrigger} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			e := newParkingEnv(t)
			e.Insert("a", 1, 10)
			_, err := testkit.Connect(t, e.URL).Exec(t.Context(), statement)
			noError(t, err)

			b := e.start(pollConfig)
			testkit.Eventually(t, 2*time.Minute, func() bool { return b.log.has("session failed") }, "the batch gives up")
			if b.log.has("nats: timeout") || b.log.has("nats.url") {
				t.Error("the log blames NATS")
			}
			if got := b.Status().Bridge; fault == "lock" && got.PostgresFault != fault {
				t.Errorf("the fault is %q, with the problems %v", got.PostgresFault, got.Problems)
			}
		})
	}
}

// The bridge has the privileges of tidegate init, so it loses the right to mark with the column.
func TestRecreatedMarkStopsOnlyItsOutbox(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	testkit.Exec(t, e.URL, "CREATE TABLE other (LIKE outbox INCLUDING DEFAULTS)")
	config := strings.Replace(pollConfig, "outboxes: [", "outboxes: [{table: public.other, kind: event, stream: OUTBOX}, ", 1)
	e.grant(config)
	e.role.Expect("permission denied for table outbox")
	e.Insert("a", 1, 10)
	b := e.start(config)
	e.wantUnpublished("")

	awaitStop := func(reason string) {
		testkit.Eventually(t, time.Minute, func() bool {
			return slices.ContainsFunc(b.Status().Bridge.Degraded, func(p health.Problem) bool { return strings.Contains(p.Why, reason) })
		}, "the bridge reports %q", reason)
	}
	testkit.Exec(t, e.URL, "ALTER TABLE outbox DROP published_at, ADD published_at timestamptz")
	awaitStop("GRANT UPDATE (published_at)")
	testkit.Exec(t, e.URL, `INSERT INTO other (seq, aggregate_type, aggregate_id, event_type, payload) VALUES (1, 'boat', 'b', 'e', '{}')`)
	testkit.Eventually(t, time.Minute, func() bool {
		return testkit.Value[bool](t, e.URL, "SELECT NOT EXISTS (SELECT FROM other WHERE published_at IS NULL)")
	}, "the other outbox is published")

	e.grant(config)
	awaitStop("no mark is left")
	findings, err := doctor.Run(t.Context(), e.load(config), doctor.Options{})
	noError(t, err)
	if !slices.ContainsFunc(findings, func(f doctor.Finding) bool {
		return f.Level == doctor.Fail && strings.Contains(f.Seen, "no mark is left")
	}) {
		t.Errorf("doctor finds %v", findings)
	}

	testkit.Exec(t, e.URL, "UPDATE outbox SET published_at = now()")
	e.Insert("a", 2, 10)
	e.WantEvents("a", "1 2")
}
