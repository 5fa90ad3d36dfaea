package poller_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

const (
	// equalOrder gives every new row the order value 1, and allows NULL.
	equalOrder = "ALTER TABLE outbox DROP CONSTRAINT outbox_seq_key, ALTER seq DROP IDENTITY; ALTER TABLE outbox ALTER seq DROP NOT NULL, ALTER seq SET DEFAULT 1;"
	// partitioned replaces the outbox by one with a partition for aggregate a, and one for the others.
	partitioned = `ALTER TABLE outbox RENAME TO plain; CREATE TABLE outbox (LIKE plain INCLUDING DEFAULTS INCLUDING IDENTITY) PARTITION BY LIST (aggregate_id);
		CREATE TABLE a PARTITION OF outbox FOR VALUES IN ('a'); CREATE TABLE rest PARTITION OF outbox DEFAULT; DROP TABLE plain;`
)

func TestLowNullAndEqualOrderValuesArePublishedInOrder(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	testkit.Exec(t, e.URL, equalOrder+partitioned) // rows of a and b have the same order value and ctid
	e.grant(pollConfig)
	for n := 1; n <= 5; n++ {
		e.Insert("a", n, 10)
		e.Insert("b", n, 10)
	}
	testkit.Exec(t, e.URL, "UPDATE outbox SET seq = NULL WHERE event_type = '2'; UPDATE outbox SET seq = NULL WHERE event_type = '1'; UPDATE outbox SET payload = '1' WHERE event_type = '3'")
	e.start(pollConfig + "poll: {batch: 1}\n")
	e.WantEvents("a", "1 2 3 4 5")
	e.WantEvents("b", "1 2 3 4 5")
	testkit.Exec(t, e.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, seq) VALUES ('order', 'a', '6', -9223372036854775808), ('order', 'a', '7', 2)")
	e.WantEvents("a", "1 2 3 4 5 6 7")
	e.wantUnpublished("")
}

// A batch that seems interrupted makes the next one read the stream, and ever more of it.
func TestEqualOrderValuesDoNotLookLikeAnInterruptedBatch(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	testkit.Exec(t, e.URL, equalOrder)
	e.start(pollConfig + "poll: {max_delay: 50ms}\n")
	key := parking.PollKey("app", "public.outbox", testkit.Value[int](t, e.URL, "SELECT (hashtextextended('a', 0) & 63)::int"))
	for n := range 8 { // each of the three pollers suspects it once
		e.Insert("a", n, 10)
		e.wantUnpublished("")
		m, err := e.Operator().Get(t.Context(), key)
		if err != nil || m == nil {
			t.Fatalf("key %s of %s: %v", key, publish.ParkedBucket, err)
		}
		var record struct{ Interrupted any }
		if err := json.Unmarshal(m.Data, &record); err != nil {
			t.Fatal(err)
		}
		if n >= 3 && record.Interrupted == nil {
			return
		}
	}
	t.Error("every batch counts as interrupted")
}

func TestParkedRowIsToldFromOthersWithItsOrderValue(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	testkit.Exec(t, e.URL, equalOrder)
	e.Insert("a", 1, 10)
	e.Insert("a", 2, 2000)
	e.Insert("a", 3, 10)
	e.start(pollConfig)
	e.WantStates("parked 2")
	e.WantEvents("a", "1")
	testkit.Exec(t, e.URL, "DELETE FROM outbox WHERE event_type = '2'")
	e.RequestAndWait(parking.Retry, "2")
	e.WantStates("parked 2")
	e.RequestAndWait(parking.Discard, "2")
	e.WantEvents("a", "1 3")
	e.WantStates("discarded 2")
}

func TestAdvisedColumnNumbersRowsInTheOrderOfTheirInserts(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	testkit.Exec(t, e.URL, "ALTER TABLE outbox DROP COLUMN seq")
	e.Insert("a", 1, 10)
	e.Insert("a", 2, 10)
	testkit.Exec(t, e.URL, "UPDATE outbox SET payload = '1' WHERE event_type = '1'") // now it is last on disk
	add, _, _ := strings.Cut(exitcode.Hint(e.start(pollConfig).wait()), "; CREATE INDEX")
	testkit.Exec(t, e.URL, add)
	e.Insert("a", 3, 10)
	e.start(pollConfig)
	e.WantEvents("a", "1 2 3")
}

func TestScriptOfInitCreatesTheIndexOnce(t *testing.T) {
	t.Parallel()
	e := newPollEnv(t)
	conn := testkit.Connect(t, e.URL)
	for _, c := range []struct{ name, sql, columns string }{
		{"name taken", "DROP INDEX outbox_unpublished_idx; CREATE INDEX outbox_unpublished_idx ON outbox (created_at)", "{}"},
		{"partitioned", partitioned, "{}"},
		{"integer id", "ALTER TABLE outbox DROP seq, DROP id, ADD id serial", "{}"},
		{"mapped id", `ALTER TABLE outbox DROP id, ADD "It's" serial`, `{id: "It's"}`},
	} {
		testkit.Exec(t, e.URL, c.sql)
		config := strings.Replace(pollConfig, "kind: event", "kind: event, columns: "+c.columns, 1)
		e.grant(config)
		e.grant(config)
		src, err := source.New(e.load(config), nil)
		if err != nil {
			t.Fatal(err)
		}
		_, _, problems, err := polled.Examine(t.Context(), conn, src.Outboxes[0])
		n := testkit.Value[int](t, e.URL, "SELECT count(*)::int FROM pg_indexes WHERE tablename = 'outbox' AND indexdef LIKE '%hashtext%'")
		if err != nil || len(problems) > 0 || n != 1 {
			t.Errorf("%s: %d problems, %d indexes, %v", c.name, len(problems), n, err)
		}
	}
}
