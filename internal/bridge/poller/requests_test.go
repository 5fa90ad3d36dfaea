package poller_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/health"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// The first instance is stopped during the retry: the row is stored, but not marked as published.
func TestInterruptedRetryIsCompletedByAnotherInstance(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	stop := e.start(pollConfig).stop
	e.Insert("a", 1, 2000)
	e.Insert("a", 2, 10)
	e.WantStates("parked 1")
	e.SetMaxMsgSize(10_000)
	holder := testkit.Connect(t, e.URL)
	if _, err := holder.Exec(t.Context(), "BEGIN; SELECT FROM outbox WHERE event_type = '1' FOR UPDATE"); err != nil {
		t.Fatal(err)
	}
	asked, err := parking.Ask(t.Context(), e.Operator(), "app", parking.Retry, []parking.Ref{e.Rows()[0].Ref()})
	if err != nil {
		t.Fatal(err)
	}
	e.WantEvents("a", "1 2")
	if err := stop(); err != nil {
		t.Error(err)
	}
	if _, err := holder.Exec(t.Context(), "ROLLBACK"); err != nil {
		t.Fatal(err)
	}
	e.waitForDuplicateWindow()
	e.start(pollConfig)
	if err := asked[0].Wait(t.Context(), nil); err != nil || len(asked[0].Refused) > 0 {
		t.Errorf("refused: %v, error %v", asked[0].Refused, err)
	}
	e.wantUnpublished("")
	e.WantEvents("a", "1 2")
}

// The answer of the first instance contains the stream sequence of its first message. The instance was killed before it could add which
// rows are stored.
func TestInterruptedPublishRequestCausesNoDuplicates(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	for n := range 5 {
		e.Insert("a", n+1, 10)
	}
	stop := e.start(pollConfig).stop
	e.WantEvents("a", "1 2 3 4 5")
	e.wantUnpublished("")
	var keys []string
	for _, id := range testkit.Column[string](t, e.URL, "SELECT id::text FROM outbox WHERE event_type IN ('2', '3', '4') ORDER BY seq") {
		keys = append(keys, string(event.AppendKey(nil, []byte(id), event.Undated)))
	}
	keys = append(keys[:2:2], "00000000-0000-0000-0000-000000000000", keys[2])
	last, err := parking.Publishing(t.Context(), e.Operator(), "app")
	if err != nil {
		t.Fatal(err)
	}
	ask := func(interrupted bool) {
		t.Helper()
		request := parking.Request{Action: parking.Publish, Table: "public.outbox", Keys: keys, Late: event.LateReplay, Run: "one"}
		if err := last.Next(t.Context(), request); err != nil {
			t.Fatal(err)
		}
		if interrupted {
			entry, err := e.Operator().Get(t.Context(), parking.PublishingKey("app"))
			if err != nil {
				t.Fatal(err)
			}
			if _, err := e.Operator().Put(t.Context(), parking.AnswerKey("app", entry.Seq), []byte(`{"from": 6}`), 0); err != nil {
				t.Fatal(err)
			}
			e.start(pollConfig)
		}
		if err := last.Wait(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
		if len(last.Refused) != 1 || !strings.Contains(last.Refused[2], "no longer in table") {
			t.Errorf("refused: %v", last.Refused)
		}
		e.WantEvents("a", "1 2 3 4 5 2 3 4")
	}
	ask(false)
	if err := stop(); err != nil {
		t.Error(err)
	}
	e.waitForDuplicateWindow()
	ask(true)
}

// Row 1 was missing when the request was written, and an operator has cleared its mark since. Row 2 is still missing.
func TestRepairSkipsRowsThatWerePolledSince(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.Insert("a", 2, 10)
	testkit.Exec(t, e.URL, "UPDATE outbox SET published_at = now()")
	e.Insert("a", 1, 10)
	e.start(pollConfig)
	e.WantEvents("a", "1")
	e.waitForDuplicateWindow()

	repair, err := parking.Publishing(t.Context(), e.Operator(), "app")
	if err == nil {
		keys := testkit.Column[string](t, e.URL, "SELECT id::text FROM outbox ORDER BY event_type")
		err = repair.Next(t.Context(), parking.Request{Action: parking.Publish, Table: "public.outbox", Keys: keys, Late: event.LateRepair, Compared: &parking.StreamEnd{}})
	}
	if err == nil {
		err = repair.Wait(t.Context(), nil)
	}
	if got := e.Events("a"); got != "1 2" || len(repair.Refused) > 0 || err != nil {
		t.Errorf("the stream has %s; refused: %v, error %v", got, repair.Refused, err)
	}
}

// Reading all rows takes longer than a batch may, as it does in a large table without an index on the id.
func TestRequestWithSlowReadsIsFinished(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	e := newParkingEnv(t)
	testkit.Exec(t, e.URL, `CREATE DOMAIN slow_id AS uuid CHECK (current_setting('application_name') NOT LIKE '%parked%' OR pg_sleep(4) IS NOT NULL);
		ALTER TABLE outbox ALTER id TYPE slow_id;
		CREATE FUNCTION same(slow_id, slow_id) RETURNS bool LANGUAGE sql AS 'SELECT $1::uuid = $2::uuid';
		CREATE OPERATOR pg_catalog.= (FUNCTION = same, LEFTARG = slow_id, RIGHTARG = slow_id);
		INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at, published_at)
			SELECT 'order', 'a', n, 'infinity', now() FROM generate_series(1, 8) n`)
	e.Insert("b", 0, 10)
	e.start(pollConfig)
	e.WantEvents("b", "0")
	asked, err := parking.Publishing(t.Context(), e.Operator(), "app")
	if err != nil {
		t.Fatal(err)
	}
	keys := testkit.Column[string](t, e.URL, "SELECT id::text FROM outbox WHERE aggregate_id = 'a' ORDER BY seq")
	if err := asked.Next(t.Context(), parking.Request{Action: parking.Publish, Table: "public.outbox", Keys: keys, Late: event.LateRepair}); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 75*time.Second, func() bool { return e.Events("a") == "1 2 3 4 5 6 7 8" }, "the rows are published")
}

func TestSeveralInstancesShareTheWorkAndKeepTheOrder(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	const insert = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', n % 50, 'e', '{}' FROM generate_series(1, 1000) n`
	e.start(pollConfig)
	e.start(pollConfig + "poll: {batch: 50}\n")
	stop := e.start(pollConfig + "poll: {batch: 100}\n").stop
	for range 3 {
		testkit.Exec(t, e.URL, insert)
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	testkit.Exec(t, e.URL, insert)
	testkit.AllStored(t, 30*time.Second, e.URL, e.NATS, "OUTBOX", audit.Outbox("app"))
	e.wantUnpublished("")
}

// Within the duplicate window, the stream would drop the event of a row that reuses the id of a deleted one.
func TestEventWithAReusedIDIsNotLost(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.start(strings.Replace(pollConfig, "duplicate_window: 2s", "duplicate_window: 100ms", 1))
	const insert = "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type) VALUES ('00000000-0000-0000-0000-000000000001', 'order', 'a', '%d')"
	testkit.Exec(t, e.URL, fmt.Sprintf(insert, 1))
	e.wantUnpublished("")
	testkit.Exec(t, e.URL, "DELETE FROM outbox; "+fmt.Sprintf(insert, 2)+"; INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', 'a', '3')")
	e.WantEvents("a", "1 2 3")
}

func TestPublishingPausesWhileParkedRowsFillTheBucket(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	config := pollConfig + "park: {max_rows: 1}\n"
	stop := e.start(config).stop
	e.Insert("a", 1, 2000)
	e.WantStates("parked 1")
	if err := stop(); err != nil {
		t.Error(err)
	}
	e.Insert("b", 2, 10)
	b := e.start(config) // it finds the bucket full
	testkit.Eventually(t, 20*time.Second, func() bool {
		return slices.ContainsFunc(b.Status().Bridge.Problems, func(p health.Problem) bool { return p.What == health.ProblemParking })
	}, "the status reports that publishing is paused")
	if stored := e.Events("b"); stored != "" {
		t.Errorf("row %s was published", stored)
	}
	if why := e.RequestAndWait(parking.Discard, "1"); why != "" {
		t.Errorf("the discard is refused: %s", why)
	}
	e.WantEvents("b", "2")
}

func TestRowsWithZeroOrNegativeSeqArePublished(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	testkit.Exec(t, e.URL, "ALTER TABLE outbox ALTER seq SET GENERATED BY DEFAULT")
	for n, seq := range []int{-7, 0, 5} {
		testkit.Exec(t, e.URL, fmt.Sprintf("INSERT INTO outbox (seq, aggregate_type, aggregate_id, event_type) VALUES (%d, 'order', 'a', '%d')", seq, n+1))
	}
	e.start(pollConfig)
	e.WantEvents("a", "1 2 3")
}
