package poller_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// messages returns the event types (the numbers) of all messages, by aggregate.
func (e *pollEnv) messages() map[string][]int {
	e.t.Helper()
	st, err := e.JS.Stream(e.t.Context(), "OUTBOX")
	if err != nil {
		e.t.Fatal(err)
	}
	all := map[string][]int{}
	for seq := uint64(1); seq <= st.CachedInfo().State.LastSeq; seq++ {
		m, err := st.GetMsg(e.t.Context(), seq)
		if err != nil {
			e.t.Fatal(err)
		}
		n, _ := strconv.Atoi(m.Header.Get(event.HeaderEventType))
		all[m.Header.Get(event.HeaderAggregateID)] = append(all[m.Header.Get(event.HeaderAggregateID)], n)
	}
	return all
}

func (e *pollEnv) count() int {
	e.t.Helper()
	st, err := e.JS.Stream(e.t.Context(), "OUTBOX")
	noError(e.t, err)
	return int(st.CachedInfo().State.LastSeq)
}

// waitForDuplicateWindow waits until the stream no longer recognizes the ids of its messages.
func (e *pollEnv) waitForDuplicateWindow() {
	e.t.Helper()
	testkit.AwaitForgottenIDs(e.t, e.JS, "OUTBOX")
}

// A batch is interrupted at each of its steps, for longer than the duplicate window. The next instance reads smaller batches.
func TestInterruptedBatchIsStoredOnceAndInOrder(t *testing.T) {
	testkit.Long(t)
	const rows = 400 // in one partition, because all have the same aggregate id
	interruptions := map[string]func(t *testing.T, e *pollEnv){
		"partly stored": func(t *testing.T, e *pollEnv) {
			_, err := e.JS.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{
				Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgs: 100, MaxMsgSize: 1000, Duplicates: 100 * time.Millisecond, Discard: jetstream.DiscardNew,
			})
			if err != nil {
				t.Fatal(err)
			}
			stop := e.start(pollConfig).stop
			testkit.Drain(t, 20*time.Second, func() int { return distance(e.count(), 100) }, "the stream is full")
			if err := stop(); err != nil {
				t.Error(err)
			}
		},
		"stored but not marked": func(t *testing.T, e *pollEnv) {
			holder := testkit.Connect(t, e.URL)
			if _, err := holder.Exec(t.Context(), "BEGIN; SELECT FROM outbox WHERE event_type = '399' FOR UPDATE"); err != nil {
				t.Fatal(err)
			}
			stop := e.start(pollConfig).stop
			testkit.Eventually(t, 20*time.Second, func() bool {
				return testkit.Value[bool](t, e.URL, "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND wait_event_type = 'Lock')")
			}, "the rows are stored and about to be marked")
			if err := stop(); err != nil {
				t.Error(err)
			}
			if _, err := holder.Exec(t.Context(), "ROLLBACK"); err != nil {
				t.Fatal(err)
			}
		},
		"marked but not committed":  func(t *testing.T, e *pollEnv) { e.interruptCommit(testkit.CommitLost) },
		"committed without a reply": func(t *testing.T, e *pollEnv) { e.interruptCommit(testkit.CommitReplyLost) },
	}
	for name, interrupt := range interruptions {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			e := newParkingEnv(t)
			// The first row is parked, and so is one in the middle of an aggregate.
			testkit.Exec(t, e.URL, fmt.Sprintf(`INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
 SELECT CASE n WHEN 1 THEN 'first' ELSE 'order' || n %% 7 END, 'a', n::text, jsonb_build_object('pad', repeat('x', CASE WHEN n IN (1, 200) THEN 2000 ELSE 10 END))
 FROM generate_series(1, %d) n`, rows))
			interrupt(t, e)
			e.waitForDuplicateWindow()
			e.SetMaxMsgSize(1000)
			e.start(pollConfig + "poll: {batch: 30}\n")
			parked := 0
			for n := 200; n <= rows; n += 7 { // 200 and the rows that wait behind it
				parked++
			}
			e.wantUnmarked("outbox", 1+parked)
			stored := e.messages()["a"]
			last := map[int]int{}
			for _, n := range stored {
				if n <= last[n%7] {
					t.Errorf("%d is stored after %d", n, last[n%7])
				}
				last[n%7] = n
			}
			if slices.Sort(stored); len(stored) != rows-1-parked || len(slices.Compact(stored)) != rows-1-parked {
				t.Errorf("%d messages are stored, want %d", len(stored), rows-1-parked)
			}
		})
	}
}

// refuseAfterCut is a log that takes PostgreSQL away after a cut. A bridge logs before it repeats a batch, so it cannot mark the rows,
// however late the test notices the cut.
type refuseAfterCut struct {
	proxy *testkit.Proxy
	cut   *testkit.CommitCut
}

func (r refuseAfterCut) Write(p []byte) (int, error) {
	if r.cut.Happened() {
		r.proxy.Refuse()
	}
	return len(p), nil
}

// interruptCommit starts a bridge whose connection is cut when it commits its first batch, and then stops the bridge.
func (e *pollEnv) interruptCommit(fault testkit.CommitFault) {
	e.t.Helper()
	direct := e.role.URL
	proxy, through := testkit.ProxyURL(e.t, direct)
	cut := proxy.CutCommit(fault, "SET published_at = greatest(")
	e.role.URL = through
	stop := e.start(pollConfig, refuseAfterCut{proxy, cut}).stop
	e.role.URL = direct
	testkit.Eventually(e.t, 20*time.Second, cut.Happened, "the commit is interrupted")
	proxy.Refuse()
	if err := stop(); err != nil {
		e.t.Error(err)
	}
}

// A promoted standby may lack the last commits, and so the published_at of several batches.
func TestLostMarksCauseNoDuplicates(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	for name, lose := range map[string]string{
		"marks":          "UPDATE outbox SET published_at = NULL WHERE event_type >= '3'",
		"marks and rows": "UPDATE outbox SET published_at = NULL WHERE event_type >= '3'; DELETE FROM outbox WHERE event_type = '5'",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			testLostMarks(t, lose)
		})
	}
}

func testLostMarks(t *testing.T, lose string) {
	t.Helper()
	e := newParkingEnv(t)
	stop := e.start(pollConfig).stop
	for n := 1; n <= 5; n++ {
		e.Insert("a", n, 10)
		e.wantUnpublished("")
	}
	if err := stop(); err != nil {
		t.Error(err)
	}
	testkit.Exec(t, e.URL, lose)
	e.waitForDuplicateWindow()
	e.Insert("a", 6, 10)
	e.start(pollConfig + "poll: {batch: 1}\n")
	e.wantUnpublished("")
	e.WantEvents("a", "1 2 3 4 5 6")
}

func TestInterruptedBatchIsFoundWithoutItsRecord(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	stop := e.start(pollConfig).stop
	e.Insert("a", 1, 10)
	e.Insert("a", 2, 10)
	e.wantUnpublished("")
	noError(t, stop())

	testkit.Exec(t, e.URL, "UPDATE outbox SET published_at = NULL WHERE event_type = '2'")
	noError(t, e.JS.DeleteKeyValue(t.Context(), publish.ParkedBucket))
	e.waitForDuplicateWindow()
	e.Insert("a", 3, 10)
	e.start(pollConfig)
	e.wantUnpublished("")
	e.WantEvents("a", "1 2 3")
}

// In a stream that keeps only the newest event of each subject, a repeated batch must not replace it with an older one.
func TestRepeatedBatchDoesNotReplaceTheNewestEvent(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	stream, err := e.JS.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{
		Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgsPerSubject: 1, Duplicates: 100 * time.Millisecond,
	})
	if err != nil {
		t.Fatal(err)
	}
	for n := 1; n <= 3; n++ {
		e.Insert("a", n, 10)
	}
	e.interruptCommit(testkit.CommitLost)
	e.waitForDuplicateWindow()
	e.start(pollConfig)
	e.wantUnpublished("")
	m, err := stream.GetLastMsgForSubject(t.Context(), "outbox.order.a")
	if err != nil {
		t.Fatal(err)
	}
	if newest := m.Header.Get(event.HeaderEventType); newest != "3" {
		t.Errorf("the stream has event %s, want 3", newest)
	}
}

func TestRowBehindAStoredLaterRowIsMarkedLate(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t)
	stream, err := e.JS.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{
		Name: "OUTBOX", Subjects: []string{"outbox.>"}, Duplicates: 100 * time.Millisecond,
	})
	noError(t, err)
	for n := 1; n <= 3; n++ {
		e.Insert("a", n, 10)
	}
	e.interruptCommit(testkit.CommitLost)
	noError(t, stream.DeleteMsg(t.Context(), 2))
	e.waitForDuplicateWindow()
	e.start(pollConfig)
	e.wantUnpublished("")
	m, err := stream.GetLastMsgForSubject(t.Context(), "outbox.order.a")
	noError(t, err)
	if got := m.Header.Get(event.HeaderEventType) + " " + m.Header.Get(event.HeaderLate); got != "2 repair" {
		t.Errorf("the last message is %q, want event 2 as a repair", got)
	}
}
