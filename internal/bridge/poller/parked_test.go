package poller_test

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// parkingEnv is a pollEnv whose stream refuses messages above 1000 bytes, so larger rows are parked.
type parkingEnv struct {
	*pollEnv
	js   jetstream.JetStream
	conn *publish.Conn // of an operator
}

func newParkingEnv(t *testing.T) *parkingEnv {
	t.Helper()
	e := &parkingEnv{pollEnv: newPollEnv(t)}
	e.js = e.nats.JetStream(t)
	e.setMaxMsgSize(1000)
	conn, err := publish.Connect(t.Context(), publish.Config{Name: "operator", URL: e.nats.URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	e.conn = conn
	return e
}

func (e *parkingEnv) setMaxMsgSize(size int32) {
	e.t.Helper()
	_, err := e.js.CreateOrUpdateStream(e.t.Context(), jetstream.StreamConfig{
		Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgSize: size, Duplicates: 100 * time.Millisecond, Discard: jetstream.DiscardNew,
	})
	if err != nil {
		e.t.Fatal(err)
	}
}

// insert commits one row. Its number is the event type.
func (e *pollEnv) insert(aggregate string, n, size int) {
	e.t.Helper()
	testkit.Exec(e.t, e.url, fmt.Sprintf("INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '%s', '%d', jsonb_build_object('pad', repeat('x', %d)))", aggregate, n, size))
}

// stored returns the event types (the numbers) of an aggregate's messages, in stream order.
func (e *parkingEnv) stored(aggregate string) string {
	e.t.Helper()
	st, err := e.js.Stream(e.t.Context(), "OUTBOX")
	if err != nil {
		e.t.Fatal(err)
	}
	var all []string
	for seq := uint64(1); seq <= st.CachedInfo().State.LastSeq; seq++ {
		m, err := st.GetMsg(e.t.Context(), seq)
		if err != nil {
			e.t.Fatal(err)
		}
		if m.Header.Get(event.HeaderAggregateID) == aggregate {
			all = append(all, m.Header.Get(event.HeaderEventType))
		}
	}
	return strings.Join(all, " ")
}

func (e *parkingEnv) wantEvents(aggregate, want string) {
	e.t.Helper()
	testkit.Eventually(e.t, 20*time.Second, func() bool { return e.stored(aggregate) == want },
		"the messages of aggregate %s change from %q to %q", aggregate, e.stored(aggregate), want)
}

// states returns the states and numbers of the rows in the bucket that were not released.
func (e *parkingEnv) states() string {
	e.t.Helper()
	var all []string
	for _, r := range e.rows() {
		if r.State != parking.Released {
			all = append(all, string(r.State)+" "+r.EventType)
		}
	}
	return strings.Join(all, ", ")
}

func (e *parkingEnv) rows() []*parking.Row {
	e.t.Helper()
	rows, err := parking.List(e.t.Context(), e.conn, "app")
	if err != nil {
		e.t.Fatal(err)
	}
	return rows
}

func (e *parkingEnv) wantStates(want string) {
	e.t.Helper()
	testkit.Eventually(e.t, 20*time.Second, func() bool { return e.states() == want }, "the states change from %q to %q", e.states(), want)
}

// requestAndWait requests a retry or discard of the row with a number, waits for the answer, and returns why the request was refused.
func (e *parkingEnv) requestAndWait(what parking.Action, number string) string {
	e.t.Helper()
	rows := e.rows()
	i := slices.IndexFunc(rows, func(r *parking.Row) bool { return r.EventType == number && r.State.Unresolved() })
	if i < 0 {
		e.t.Fatalf("%s is not parked: %s", number, e.states())
	}
	asked, err := parking.Ask(e.t.Context(), e.conn, "app", what, []parking.Ref{rows[i].Ref()})
	if err != nil {
		e.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(e.t.Context(), 20*time.Second)
	defer cancel()
	if err := asked[0].Wait(ctx, nil); err != nil {
		e.t.Fatalf("%s %s: %v (%s)", what, number, err, e.states())
	}
	return asked[0].Refused[0]
}

// unpublished returns the event types of the unpublished rows, in order.
func (e *pollEnv) unpublished() string {
	e.t.Helper()
	return strings.Join(testkit.Column[string](e.t, e.url, "SELECT event_type FROM outbox WHERE published_at IS NULL ORDER BY seq"), " ")
}

func (e *pollEnv) wantUnpublished(want string) {
	e.t.Helper()
	testkit.Eventually(e.t, 20*time.Second, func() bool { return e.unpublished() == want }, "the unpublished rows change from %q to %q", e.unpublished(), want)
}

func TestOnlyTheAggregateOfAParkedRowWaits(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	testkit.Exec(t, e.url, "CREATE TABLE other (LIKE outbox INCLUDING ALL)")
	config := strings.Replace(pollConfig, "stream: OUTBOX}]", "stream: OUTBOX}, {table: public.other, kind: event, stream: OUTBOX}]", 1)
	e.grant(config)
	e.insert("a", 1, 10)
	e.insert("a", 2, 2000) // too large
	e.insert("a", 3, 10)
	e.insert("b", 4, 10)
	testkit.Exec(t, e.url, "INSERT INTO other (aggregate_type, aggregate_id, event_type) VALUES ('order', 'a', '5')")
	e.start(config)
	e.wantEvents("b", "4")
	e.wantEvents("a", "1 5")
	e.wantStates("parked 2")
	e.insert("b", 6, 10)
	e.insert("a", 7, 10)
	e.insert("c", 8, 10)
	e.wantEvents("b", "4 6")
	e.wantEvents("c", "8")
	e.wantUnpublished("2 3 7")

	if why := e.requestAndWait(parking.Retry, "2"); !strings.Contains(why, "the limit is 1000") {
		t.Errorf("the reason of a retry that fails again is %q", why)
	}
	e.wantStates("parked 2")
	e.setMaxMsgSize(10_000)
	if why := e.requestAndWait(parking.Retry, "2"); why != "" {
		t.Errorf("the retry is refused: %s", why)
	}
	e.wantEvents("a", "1 5 2 3 7")
	e.wantStates("")
	e.wantUnpublished("")
}

func TestRowsBehindADiscardedRowArePublished(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.start(pollConfig)
	e.insert("a", 1, 2000)
	e.insert("a", 2, 10)
	e.wantStates("parked 1")
	if why := e.requestAndWait(parking.Discard, "1"); why != "" {
		t.Errorf("the discard is refused: %s", why)
	}
	e.wantEvents("a", "2")
	e.wantStates("discarded 1")
	e.wantUnpublished("")
}

// Rows without an aggregate are parked one by one. A row without an id is parked too, and its aggregate waits for it.
func TestRowsWithoutAggregateDoNotWaitForEachOther(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	testkit.Exec(t, e.url, "ALTER TABLE outbox DROP CONSTRAINT outbox_pkey, ALTER id DROP NOT NULL, ALTER aggregate_id DROP NOT NULL, ALTER aggregate_type DROP NOT NULL")
	testkit.Exec(t, e.url, `INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type) VALUES
 (gen_random_uuid(), 'order', NULL, '1'), (gen_random_uuid(), 'order', NULL, '2'), (gen_random_uuid(), NULL, 'a', '3'), (gen_random_uuid(), 'order', 'a', '4'),
 (NULL, 'order', 'a', '5'), (gen_random_uuid(), 'order', 'a', '6'), (gen_random_uuid(), 'order', '', '7')`)
	e.start(pollConfig)
	e.wantStates("parked 1, parked 2, parked 3, parked 5")
	e.wantUnpublished("1 2 3 5 6")
	e.wantEvents("a", "4")
	e.wantEvents("", "7")
	for _, number := range []string{"1", "2", "3", "5"} {
		e.requestAndWait(parking.Discard, number)
	}
	e.wantEvents("a", "4 6")
	e.wantUnpublished("")
}

// The rows of a batch need several times the allowed memory, so they are sent in parts.
func TestLargeRowsArePublishedInParts(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.setMaxMsgSize(1 << 20)
	const rows = 60
	testkit.Exec(t, e.url, fmt.Sprintf(`INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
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
	e.wantEvents("a0", strings.Join(even, " "))
	e.wantEvents("a1", strings.Join(odd, " "))
	e.wantStates("parked 31")
	if why := e.requestAndWait(parking.Discard, "31"); why != "" {
		t.Error(why)
	}
	e.wantUnpublished("")
}

func TestRetryOfADeletedRowReleasesItsAggregate(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.start(pollConfig)
	e.insert("a", 1, 2000)
	e.insert("a", 2, 10)
	e.wantStates("parked 1")
	testkit.Exec(t, e.url, "DELETE FROM outbox WHERE event_type = '1'")
	if why := e.requestAndWait(parking.Retry, "1"); !strings.Contains(why, "deleted in its table") {
		t.Errorf("refused: %q", why)
	}
	e.wantEvents("a", "2")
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
			testkit.Exec(t, e.url, fmt.Sprintf(insert, 1, 2000))
			e.wantStates("parked 1")
			if why := e.requestAndWait(parking.Discard, "1"); why != "" {
				t.Errorf("the discard is refused: %s", why)
			}
			e.wantUnpublished("")
			if rows := testkit.Value[int](t, e.url, "SELECT count(*)::int FROM outbox"); rows != remaining {
				t.Fatalf("the outbox has %d rows", rows)
			}
			testkit.Exec(t, e.url, "UPDATE outbox SET published_at = NULL") // the same row stays discarded
			e.wantUnpublished("")

			// The corrected event is still too large. It is parked like any other row.
			testkit.Exec(t, e.url, "DELETE FROM outbox; "+fmt.Sprintf(insert, 2, 2000))
			e.wantStates("parked 2")
			if why := e.requestAndWait(parking.Discard, "2"); why != "" {
				t.Errorf("the second discard is refused: %s", why)
			}
			e.wantUnpublished("")
			testkit.Exec(t, e.url, "DELETE FROM outbox; "+fmt.Sprintf(insert, 3, 10))
			e.wantEvents("a", "3")
			e.wantUnpublished("")
		})
	}
}

func TestRowDiscardedBeforeTheSwitchToPollingIsNotPublished(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	e.start(pollConfig)
	e.insert("a", 1, 10)
	e.wantEvents("a", "1")
	const id = "00000000-0000-0000-0000-000000000002"
	entry := parking.Row{Source: "app", Table: "public.outbox", Key: string(event.AppendKey(nil, []byte(id), event.Undated)), State: parking.Discarded}
	entry.Name = parking.NameOf(entry.Table, entry.Key, "", event.Position{})
	var m event.Message
	entry.Fill(&m, e.conn.PutSubject, e.conn.MaxPayload())
	if _, err := e.conn.Put(t.Context(), parking.BucketKey("app", entry.Name), m.Body, 0, m.Headers...); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, e.url, "INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type) VALUES ('"+id+"', 'order', 'a', '2')")
	e.insert("a", 3, 10)
	e.wantEvents("a", "1 3")
	e.wantUnpublished("")
}
