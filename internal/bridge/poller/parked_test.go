package poller_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// newParkingEnv returns a pollEnv whose stream refuses messages above 1000 bytes, so larger rows are parked.
func newParkingEnv(t *testing.T) *pollEnv {
	t.Helper()
	e := newPollEnv(t)
	e.SetMaxMsgSize(1000)
	return e
}

// unpublished returns the event types of the unpublished rows, in order.
func (e *pollEnv) unpublished() string {
	e.t.Helper()
	return strings.Join(testkit.Column[string](e.t, e.URL, "SELECT event_type FROM outbox WHERE published_at IS NULL ORDER BY seq"), " ")
}

func (e *pollEnv) wantUnpublished(want string) {
	e.t.Helper()
	testkit.Eventually(e.t, 20*time.Second, func() bool { return e.unpublished() == want }, "the unpublished rows change from %q to %q", e.unpublished(), want)
}

func TestOnlyTheAggregateOfAParkedRowWaits(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	testkit.Exec(t, e.URL, "CREATE TABLE other (LIKE outbox INCLUDING ALL)")
	config := strings.Replace(pollConfig, "stream: OUTBOX}]", "stream: OUTBOX}, {table: public.other, kind: event, stream: OUTBOX}]", 1)
	e.grant(config)
	e.Insert("a", 1, 10)
	e.Insert("a", 2, 2000) // too large
	e.Insert("a", 3, 10)
	e.Insert("b", 4, 10)
	e.start(config)
	e.WantEvents("b", "4")
	e.WantEvents("a", "1")
	testkit.Exec(t, e.URL, "INSERT INTO other (aggregate_type, aggregate_id, event_type) VALUES ('order', 'a', '5')")
	e.WantEvents("a", "1 5")
	e.WantStates("parked 2")
	e.Insert("b", 6, 10)
	e.Insert("a", 7, 10)
	e.Insert("c", 8, 10)
	e.WantEvents("b", "4 6")
	e.WantEvents("c", "8")
	e.wantUnpublished("2 3 7")

	if why := e.RequestAndWait(parking.Retry, "2"); !strings.Contains(why, "the limit is 1000") {
		t.Errorf("the reason of a retry that fails again is %q", why)
	}
	e.WantStates("parked 2")
	e.SetMaxMsgSize(10_000)
	if why := e.RequestAndWait(parking.Retry, "2"); why != "" {
		t.Errorf("the retry is refused: %s", why)
	}
	e.WantEvents("a", "1 5 2 3 7")
	e.WantStates("")
	e.wantUnpublished("")
}

func TestAParkedRowWhosePayloadIsScrubbedStaysParked(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.Insert("a", 1, 2000)
	testkit.Exec(t, e.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, headers) VALUES ('order', 'b', '2', '{"Nats-Msg-Id": "1"}')`)
	e.start(pollConfig)
	testkit.Eventually(t, time.Minute, func() bool { return len(e.RowsIn(parking.Parked)) == 2 }, "both rows are parked")
	testkit.Exec(t, e.URL, "UPDATE outbox SET payload = NULL, headers = NULL")
	for range 2 {
		if why := e.RequestAndWait(parking.Retry, "1"); !strings.Contains(why, "has become NULL") {
			t.Fatalf("refused: %q", why)
		}
	}
	e.RequestAndWait(parking.Retry, "2") // it never had a payload
	e.WantEvents("b", "2")
}

func TestAParkedRowThatGetsAnotherAggregateIsARepair(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.Insert("a", 1, 2000)
	e.Insert("b", 2, 10)
	e.start(pollConfig)
	e.WantEvents("b", "2")
	e.WantStates("parked 1")
	seen := e.Rows()
	testkit.Exec(t, e.URL, "UPDATE outbox SET payload = '1', aggregate_id = 'b' WHERE event_type = '1'")
	e.Resolve(parking.Retry, seen)
	e.WantEvents("b", "2 1")
	if late := inprocess.Stored(t, e.JS, "outbox.>")[1].Headers().Get(event.HeaderLate); late != event.LateRepair {
		t.Errorf("it is marked %q", late)
	}
}

// Rows without an aggregate are parked one by one. A row without an id is parked too, and its aggregate waits for it.
func TestRowsWithoutAggregateDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	testkit.Exec(t, e.URL, "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey, ALTER id DROP NOT NULL, ALTER aggregate_id DROP NOT NULL, ALTER aggregate_type DROP NOT NULL")
	testkit.Exec(t, e.URL, `INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type) VALUES
 (gen_random_uuid(), 'order', NULL, '1'), (gen_random_uuid(), 'order', NULL, '2'), (gen_random_uuid(), NULL, 'a', '3'), (gen_random_uuid(), 'order', 'a', '4'),
 (NULL, 'order', 'a', '5'), (gen_random_uuid(), 'order', 'a', '6'), (gen_random_uuid(), 'order', '', '7')`)
	e.start(pollConfig)
	e.WantStates("parked 1, parked 2, parked 3, parked 5")
	e.wantUnpublished("1 2 3 5 6")
	e.WantEvents("a", "4")
	e.WantEvents("", "7")
	for _, number := range []string{"1", "2", "3", "5"} {
		e.RequestAndWait(parking.Discard, number)
	}
	e.WantEvents("a", "4 6")
	e.wantUnpublished("")
}

// The rows of a batch need several times the allowed memory, so they are sent in parts.
func TestLargeRowsArePublishedInParts(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	e := newParkingEnv(t)
	e.SetMaxMsgSize(1 << 20)
	const rows = 60
	testkit.Exec(t, e.URL, fmt.Sprintf(`INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
 SELECT 'order', 'a' || n %% 2, n::text, jsonb_build_object('pad', repeat('x', CASE n WHEN 31 THEN 1100000 ELSE 100000 END)) FROM generate_series(1, %d) n`, rows))
	e.start(pollConfig + "publish: {max_in_flight_bytes: 1MiB, max_row: 1MiB}\n")
	var even, odd []string
	for n := 1; n <= rows; n++ {
		if n%2 == 0 {
			even = append(even, fmt.Sprint(n))
		} else if n < 31 {
			odd = append(odd, fmt.Sprint(n))
		}
	}
	e.WantEvents("a0", strings.Join(even, " "))
	e.WantEvents("a1", strings.Join(odd, " "))
	e.WantStates("parked 31")
	if why := e.RequestAndWait(parking.Discard, "31"); why != "" {
		t.Error(why)
	}
	e.wantUnpublished("")
}

func TestRetryOfADeletedOrMarkedRowLeavesItParked(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.start(pollConfig)
	e.Insert("a", 1, 2000)
	e.Insert("a", 2, 10)
	e.WantStates("parked 1")
	for _, change := range []string{"UPDATE outbox SET published_at = now()", "DELETE FROM outbox"} {
		testkit.Exec(t, e.URL, change+" WHERE event_type = '1'")
		if why := e.RequestAndWait(parking.Retry, "1"); !strings.Contains(why, "deleted from table public.outbox, marked there") {
			t.Errorf("%s: refused: %q", change, why)
		}
		e.WantStates("parked 1")
	}
	kept, err := parking.Load(t.Context(), e.Operator(), "app", e.RowsIn(parking.Parked)[0].Name)
	if err != nil || len(kept.Content.Values) == 0 {
		t.Errorf("the values are not kept: %v", err)
	}

	if why := e.RequestAndWait(parking.Discard, "1"); why != "" {
		t.Errorf("the discard is refused: %q", why)
	}
	e.WantEvents("a", "2")
}

// A discarded row is deleted or marked, and its entry stays in the bucket under its id.
func TestCorrectedEventWithTheIDOfADiscardedRowIsPublished(t *testing.T) {
	t.Parallel()
	const insert = "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) VALUES ('00000000-0000-0000-0000-000000000001', 'order', 'a', '%d', jsonb_build_object('pad', repeat('x', %d)))"
	for published, remaining := range map[string]int{"delete": 0, "mark": 1} {
		t.Run(published, func(t *testing.T) {
			t.Parallel()
			e := newParkingEnv(t)
			config := pollConfig + "poll: {published: " + published + "}\n"
			e.grant(config)
			e.start(config)
			testkit.Exec(t, e.URL, fmt.Sprintf(insert, 1, 2000))
			e.WantStates("parked 1")
			if why := e.RequestAndWait(parking.Discard, "1"); why != "" {
				t.Errorf("the discard is refused: %s", why)
			}
			e.wantUnpublished("")
			if rows := testkit.Value[int](t, e.URL, "SELECT count(*)::int FROM outbox"); rows != remaining {
				t.Fatalf("the outbox has %d rows", rows)
			}
			testkit.Exec(t, e.URL, "UPDATE outbox SET published_at = NULL") // the same row stays discarded
			e.wantUnpublished("")

			// The corrected event is still too large. It is parked like any other row.
			testkit.Exec(t, e.URL, "DELETE FROM outbox; "+fmt.Sprintf(insert, 2, 2000))
			e.WantStates("parked 2")
			if why := e.RequestAndWait(parking.Discard, "2"); why != "" {
				t.Errorf("the second discard is refused: %s", why)
			}
			e.wantUnpublished("")
			testkit.Exec(t, e.URL, "DELETE FROM outbox; "+fmt.Sprintf(insert, 3, 10))
			e.WantEvents("a", "3")
			e.wantUnpublished("")
		})
	}
}

func TestRowDiscardedBeforeTheSwitchToPollingIsNotPublished(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.start(pollConfig)
	e.Insert("a", 1, 10)
	e.WantEvents("a", "1")
	const id = "00000000-0000-0000-0000-000000000002"
	entry := parking.Row{Source: "app", Table: "public.outbox", Key: string(event.AppendKey(nil, []byte(id), event.Undated)), State: parking.Discarded}
	entry.Name = parking.NameOf(entry.Table, entry.Key, "", event.Position{})
	var m event.Message
	entry.Fill(&m, e.Operator().PutSubject, e.Operator().MaxPayload())
	if _, err := e.Operator().Put(t.Context(), parking.BucketKey("app", entry.Name), m.Body, 0, m.Headers...); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, e.URL, "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type) VALUES ('"+id+"', 'order', 'a', '2')")
	e.Insert("a", 3, 10)
	e.WantEvents("a", "1 3")
	e.wantUnpublished("")
}
