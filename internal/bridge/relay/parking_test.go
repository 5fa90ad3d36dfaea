package relay_test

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
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/migrations"
	"github.com/tidegate-cdc/tidegate/publish"
)

// parkingEnv is a source whose stream refuses messages above 1000 bytes, so larger rows are parked.
type parkingEnv struct {
	url  string
	slot string
	js   jetstream.JetStream
	cfg  *config.Config
	nats *testkit.NATSServer
	conn *publish.Conn
}

func newParkingEnv(t *testing.T, park string) *parkingEnv {
	t.Helper()
	return newParkingEnvOn(t, testkit.SharedPostgres(t), park)
}

func newParkingEnvOn(t *testing.T, pg *testkit.PG, park string) *parkingEnv {
	t.Helper()
	e := &parkingEnv{url: pg.Database(t), nats: leastPrivilegeNATS(t)}
	if _, err := migrations.Up(t.Context(), e.url, migrations.Options{}); err != nil {
		t.Fatal(err)
	}
	e.js = e.nats.JetStream(t)
	e.setMaxMsgSize(t, 1000)
	e.slot = testkit.Value[string](t, e.url, "SELECT current_database()::text")
	e.cfg = leastPrivilegeConfig(t, pg, e.url, e.nats, baseConfig+"slot: {name: "+e.slot+"}\npark: "+park+"\n")
	return e
}

func (e *parkingEnv) setMaxMsgSize(t *testing.T, size int32) {
	t.Helper()
	_, err := e.js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{
		Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgSize: size, Duplicates: 100 * time.Millisecond, Discard: jetstream.DiscardNew,
	})
	if err != nil {
		t.Fatal(err)
	}
}

// insert commits one row. Its number is the event type.
func (e *parkingEnv) insert(t *testing.T, aggregate string, n, size int) {
	t.Helper()
	testkit.Exec(t, e.url, fmt.Sprintf("INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '%s', '%d', jsonb_build_object('pad', repeat('x', %d)))", aggregate, n, size))
}

// stored returns the event types (the numbers) of an aggregate's messages, in stream order. A '*' marks an event that was parked before.
func (e *parkingEnv) stored(t *testing.T, aggregate string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	st, err := e.js.Stream(ctx, "OUTBOX")
	if err != nil {
		t.Fatal(err)
	}
	text := ""
	for seq := uint64(1); seq <= st.CachedInfo().State.LastSeq; seq++ {
		m, err := st.GetMsg(ctx, seq)
		if err != nil {
			t.Fatal(err)
		}
		if m.Header.Get(event.HeaderAggregateID) != aggregate {
			continue
		}
		text += " " + m.Header.Get(event.HeaderEventType)
		if m.Header.Get(event.HeaderLate) == "parked" {
			text += "*"
		}
	}
	return text
}

func (e *parkingEnv) wantEvents(t *testing.T, aggregate, want string) {
	t.Helper()
	testkit.Eventually(t, 20*time.Second, func() bool { return e.stored(t, aggregate) == want }, "the messages of aggregate %s change from%s to%s", aggregate, e.stored(t, aggregate), want)
}

// parked reads the bucket as an operator does.
func (e *parkingEnv) parked(t *testing.T) []*parking.Row {
	t.Helper()
	var rows []*parking.Row
	testkit.Eventually(t, 20*time.Second, func() bool {
		var err error
		rows, err = parking.List(t.Context(), e.operator(t), "app")
		if class, _ := publish.Classify(err); err != nil && class != publish.Transient {
			t.Fatal(err)
		}
		return err == nil // the server may have been restarted just before
	}, "the bucket of parked rows can be read")
	return rows
}

func (e *parkingEnv) operator(t *testing.T) *publish.Conn {
	t.Helper()
	if e.conn == nil {
		conn, err := publish.Connect(t.Context(), publish.Config{Name: "operator", URL: e.nats.URL()}, slog.New(slog.DiscardHandler), publish.Hooks{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(conn.Close)
		e.conn = conn
	}
	return e.conn
}

// states returns the states and numbers of the rows in the bucket that were not released.
func (e *parkingEnv) states(t *testing.T) string {
	t.Helper()
	var states []string
	for _, r := range e.parked(t) {
		if r.State != parking.Released {
			states = append(states, string(r.State)+" "+r.EventType)
		}
	}
	return strings.Join(states, ", ")
}

func (e *parkingEnv) wantStates(t *testing.T, want string) {
	t.Helper()
	testkit.Eventually(t, 20*time.Second, func() bool { return e.states(t) == want }, "the states change from %q to %q", e.states(t), want)
}

// request writes a request to retry or discard the chosen rows, and does not wait for the answer.
func (e *parkingEnv) request(t *testing.T, what parking.Action, chosen func(*parking.Row) bool) *parking.Asked {
	t.Helper()
	var rows []parking.Ref
	for _, r := range e.parked(t) {
		if chosen(r) {
			rows = append(rows, r.Ref())
		}
	}
	asked, err := parking.Ask(t.Context(), e.operator(t), "app", what, rows)
	if err != nil || len(asked) != 1 {
		t.Fatalf("%d requests for %d rows: %v", len(asked), len(rows), err)
	}
	return asked[0]
}

// requestAndWait requests that the rows with these numbers are retried or discarded, waits for the
// answer, and returns why rows were refused, by number.
func (e *parkingEnv) requestAndWait(t *testing.T, what parking.Action, numbers ...string) map[string]string {
	t.Helper()
	asked := e.request(t, what, func(r *parking.Row) bool { return r.State.Unresolved() && slices.Contains(numbers, r.EventType) })
	if len(asked.Rows) != len(numbers) {
		t.Fatalf("%v are not all parked: %s", numbers, e.states(t))
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := asked.Wait(ctx, nil); err != nil {
		t.Fatal(err)
	}
	refused := map[string]string{}
	for i, why := range asked.Refused {
		refused[numbers[i]] = why
	}
	return refused
}

func (e *parkingEnv) startStreaming(t *testing.T) *bridge {
	t.Helper()
	b := start(t, e.cfg)
	testkit.Eventually(t, 20*time.Second, func() bool {
		return testkit.Value[int](t, e.url, "SELECT count(*)::int FROM pg_replication_slots WHERE active AND confirmed_flush_lsn IS NOT NULL AND slot_name = $1", e.cfg.Slot.Name) == 1
	}, "the slot is active")
	return b
}

func TestNoEventOvertakesAParkedRowOfItsAggregate(t *testing.T) {
	t.Parallel()
	e := newParkingEnv(t, "{}")
	b := e.startStreaming(t)
	e.insert(t, "a", 1, 10)
	e.insert(t, "a", 2, 2000) // too large
	e.insert(t, "a", 3, 10)
	e.insert(t, "b", 1, 10)
	e.insert(t, "a", 4, 2000)
	e.insert(t, "a", 5, 10)
	e.insert(t, "b", 2, 10)
	e.wantEvents(t, "b", " 1 2")
	e.wantEvents(t, "a", " 1")
	e.wantStates(t, "parked 2, waiting 3, parked 4, waiting 5")
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}

	e.setMaxMsgSize(t, 10_000)
	b = e.startStreaming(t)
	e.insert(t, "a", 6, 10)
	e.wantStates(t, "parked 2, waiting 3, parked 4, waiting 5, waiting 6")
	if refused := e.requestAndWait(t, parking.Retry, "4"); !strings.Contains(refused["4"], "it waits behind parked row") {
		t.Errorf("refused: %v", refused)
	}
	if refused := e.requestAndWait(t, parking.Retry, "2"); len(refused) != 0 {
		t.Errorf("refused: %v", refused)
	}
	e.wantEvents(t, "a", " 1 2* 3*")
	e.wantStates(t, "parked 4, waiting 5, waiting 6")
	e.requestAndWait(t, parking.Discard, "4")
	e.wantEvents(t, "a", " 1 2* 3* 5* 6*")
	e.wantStates(t, "discarded 4")
	e.insert(t, "a", 7, 10)
	e.wantEvents(t, "a", " 1 2* 3* 5* 6* 7")
	if err := b.end(t); err != nil {
		t.Fatal(err)
	}
}
