package poller_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// eachDue runs a test for each way of reading a table with a due column.
func eachDue(t *testing.T, test func(t *testing.T, e *pollEnv, config string)) {
	for _, c := range []struct{ name, mapping, poll string }{
		{"column", "columns: {aggregate_id: key, created_at: at}, " + byState, ""},
		{"path", "columns: {aggregate_id: {column: payload, path: key}, created_at: at}, order_by: due", "published: delete"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			e, config := newParkingEnv(t), mappedConfig("due: due, "+c.mapping, c.poll)
			testkit.Exec(t, e.URL, mappedTable+"; ALTER TABLE outbox ADD seq bigserial, ADD due timestamptz")
			e.grant(config)
			test(t, e, config)
		})
	}
}

// dueIn returns the statement that makes the rows with some numbers due after an interval.
func dueIn(interval, numbers string) string {
	return fmt.Sprintf("UPDATE outbox SET due = now() + '%s' WHERE event_type::int IN (%s);", interval, numbers)
}

func TestRowWaitsForItsTimeAndHoldsUpNoOther(t *testing.T) {
	t.Parallel()
	eachDue(t, func(t *testing.T, e *pollEnv, config string) {
		testkit.Exec(t, e.URL, mappedRows("a", 1, 5, 1)+dueIn("1 day", "1, 2")+dueIn("-1 day", "3")) // 4 and 5 have NULL
		e.start(config)
		e.WantEvents("a", "4 5 3")
		testkit.Exec(t, e.URL, dueIn("500 ms", "2"))
		due := testkit.Value[time.Time](t, e.URL, "SELECT due FROM outbox WHERE event_type = '2'")
		e.WantEvents("a", "4 5 3 2")
		stream, err := e.JS.Stream(t.Context(), "OUTBOX")
		if err != nil {
			t.Fatal(err)
		}
		if stored := stream.CachedInfo().State.LastTime; stored.Before(due) {
			t.Errorf("stored at %s, due at %s", stored, due)
		}
		testkit.Exec(t, e.URL, mappedRows("a", 6, 6, 1))
		e.WantEvents("a", "4 5 3 2 6")
		e.wantPending(1)
	})
}

func TestRowThatIsPostponedWhileItIsSentIsFinished(t *testing.T) {
	t.Parallel()
	eachDue(t, func(t *testing.T, e *pollEnv, config string) {
		testkit.Exec(t, e.URL, mappedRows("a", 1, 3, 1))
		_, unlock := e.storeUnmarked(config, 3)
		unlock(dueIn("1 day", "2"))
		e.wantPending(0)
		e.wantSeries("a", 3)
	})
}

func TestInterruptedBatchIsStoredOnceAlthoughDueTimesChange(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	eachDue(t, func(t *testing.T, e *pollEnv, config string) {
		testkit.Exec(t, e.URL, mappedRows("a", 1, 9, 1)+dueIn("-1 min", "1, 2, 3, 4")+dueIn("1 day", "5, 6, 7, 8, 9"))
		b, unlock := e.storeUnmarked(config, 4)
		if err := b.stop(); err != nil {
			t.Error(err)
		}
		unlock(dueIn("-1 hour", "3") + "UPDATE outbox SET due = NULL WHERE event_type::int > 4") // all of these come first now
		e.waitForDuplicateWindow()
		e.start(strings.Replace(config, "max_delay:", "batch: 2, max_delay:", 1))
		e.wantPending(0)
		e.wantSeries("a", 9)
	})
}

// New rows with NULL come before those of the last batch, as do rows whose marks were lost.
func TestRowsWithoutADueTimeAreLookedUpOnlyIfTheyMayBeStored(t *testing.T) {
	testkit.RealClock(t, "five duplicate windows")
	t.Parallel()
	e, config := newParkingEnv(t), mappedConfig("due: due, columns: {aggregate_id: key, created_at: at}, "+byState, "batch: 2")
	testkit.Exec(t, e.URL, mappedTable+"; ALTER TABLE outbox ADD seq bigserial, ADD due timestamptz")
	e.grant(config)
	for i, sql := range []string{
		mappedRows("a", 1, 4, 1) + dueIn("0", "3, 4"),
		mappedRows("a", 5, 10, 1) + dueIn("0", "9, 10"),
		"UPDATE outbox SET state = 'new', sent_at = NULL WHERE event_type IN ('7', '8')",
		mappedRows("a", 11, 14, 1),
		"UPDATE outbox SET state = 'new', sent_at = NULL WHERE event_type IN ('11', '12')",
	} {
		testkit.Exec(t, e.URL, sql)
		e.waitForDuplicateWindow()
		b := e.start(config)
		e.wantPending(0)
		if err := b.stop(); err != nil {
			t.Error(err)
		}
		if got := b.log.has("read stored messages"); got != strings.HasPrefix(sql, "UPDATE") {
			t.Errorf("start %d has read the stream: %t", i, got)
		}
	}
	e.wantSeries("a", 14)
}

func TestParkedRowsThatArePostponed(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	eachDue(t, func(t *testing.T, e *pollEnv, config string) {
		testkit.Exec(t, e.URL, mappedRows("a", 1, 1, 2000)+mappedRows("a", 2, 2, 1)+mappedRows("b", 3, 3, 2000)+mappedRows("b", 4, 4, 1))
		e.start(config)
		testkit.Eventually(t, time.Minute, func() bool { return len(e.Rows()) == 2 }, "two rows are parked")
		testkit.Exec(t, e.URL, dueIn("1 day", "1, 3")+`UPDATE outbox SET payload = json_build_object('key', key)`)
		if why := e.RequestAndWait(parking.Retry, "1"); !strings.Contains(why, "it is not due until 2") {
			t.Errorf("the retry answers %q", why)
		}
		e.RequestAndWait(parking.Discard, "3")
		e.WantEvents("a", "2")
		e.WantEvents("b", "4")
		testkit.Exec(t, e.URL, dueIn("0", "1, 3"))
		e.wantPending(0)
		e.WantEvents("a", "2 1")
		e.WantEvents("b", "4")
	})
}

// The first bridge reads the times six hours off, so only the old rows are due for it. The record of its batch must hide no row from the next.
func TestInterruptedBatchSkipsNoRowWhenTheZoneIsCorrected(t *testing.T) {
	testkit.RealClock(t, "a stop with locked rows, and a duplicate window")
	t.Parallel()
	e, config := newParkingEnv(t), mappedConfig("due: due, columns: {aggregate_id: key, created_at: at}, "+byState, "")
	testkit.Exec(t, e.URL, mappedTable+`; ALTER TABLE outbox ADD seq bigserial, ADD due timestamp;
		DO $$ BEGIN EXECUTE format('ALTER DATABASE %I SET TIME ZONE 3', current_database()); END $$`)
	e.grant(config)
	testkit.Exec(t, e.URL, "SET LOCAL TIME ZONE 3;"+mappedRows("a", 1, 7, 1)+
		dueIn("-7 hours", "1, 2, 3")+dueIn("-1 min", "4, 5, 6")+dueIn("1 hour", "7"))

	b, unlock := e.storeUnmarked(strings.Replace(config, "due: due", "due: due, time_zone: Etc/GMT+3", 1), 3)
	if err := b.stop(); err != nil {
		t.Error(err)
	}
	unlock("SELECT")
	e.waitForDuplicateWindow()

	e.start(config)
	e.wantPending(1)
	e.wantSeries("a", 6)
}
