package service_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/service"
	"github.com/tidegate-cdc/tidegate/internal/bridgestatus"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

// startTwoStreams starts a bridge that publishes table outbox to stream OUTBOX, and table other to stream OTHER.
func startTwoStreams(t *testing.T, batches bool) (*inprocess.System, *service.Service) {
	t.Helper()
	pg := testkit.SharedPostgres(t)
	s := &inprocess.System{URL: pg.PlainDatabase(t), NATS: inprocess.LeastPrivilegeNATS(t)}
	testkit.Exec(t, s.URL, inprocess.OutboxTable+"; CREATE TABLE other (LIKE outbox INCLUDING ALL)")
	s.Config = inprocess.LeastPrivilegeConfig(t, pg, s.URL, s.NATS, fmt.Sprintf(`
source: {name: app}
postgres: {url: "{{.PG}}"}
nats: {url: "{{.NATS}}"}
http: {listen: "127.0.0.1:0"}
slot: {name: %s}
streams: [{name: OUTBOX, batches: %t}, {name: OTHER}]
outboxes:
  - {table: public.outbox, kind: event, stream: OUTBOX}
  - {table: public.other, kind: event, stream: OTHER, subject: "other.{event_type}"}
`, testkit.Value[string](t, s.URL, "SELECT current_database()::text"), batches))
	s.JS = s.NATS.JetStream(t)
	b := startMonitored(t, s.Config)
	awaitStatus(t, b, "that it is streaming", func(st bridgestatus.Status) bool { return st.Bridge.Role == string(health.RoleActive) })
	return s, b
}

func awaitMessages(t *testing.T, s *inprocess.System, stream string, n uint64) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool { return inprocess.Messages(t, s.JS, stream) == n }, "%s has %d messages", stream, n)
}

func TestBatchesCanBeTurnedOff(t *testing.T) {
	t.Parallel()
	for _, batches := range []bool{true, false} {
		t.Run(fmt.Sprint(batches), func(t *testing.T) {
			s, b := startTwoStreams(t, batches)
			rows := testkit.Repeats(600, 3000)
			s.Insert(t, 1, rows)
			awaitMessages(t, s, "OUTBOX", uint64(rows))
			batched := slices.ContainsFunc(inprocess.Stored(t, s.JS, "outbox.>"), func(m jetstream.Msg) bool { return m.Headers().Get(publish.HeaderBatchID) != "" })
			if want := batches && !b.Resources.Conn.OlderThan(publish.BatchesSince()); batched != want {
				t.Errorf("stored in batches: %t, want %t", batched, want)
			}
		})
	}
}

func TestFullStreamIsNamedAndDoesNotStopAnother(t *testing.T) {
	testkit.Long(t) // package ordered has quick tests of a full stream beside others
	t.Parallel()
	s, b := startTwoStreams(t, true)
	limit := func(n int64) {
		st, err := s.JS.Stream(t.Context(), "OUTBOX")
		if err != nil {
			t.Fatal(err)
		}
		c := st.CachedInfo().Config
		c.MaxMsgs = n
		if _, err := s.JS.UpdateStream(t.Context(), c); err != nil {
			t.Fatal(err)
		}
	}
	limit(10)
	s.Insert(t, 1, 300)
	// These are more than may be sent without a checkpoint while no stream refuses.
	testkit.Exec(t, s.URL, "INSERT INTO other (aggregate_type, aggregate_id, event_type) SELECT 'order', i % 500, 'placed' FROM generate_series(1, 36000) i")
	awaitMessages(t, s, "OTHER", 36000)
	awaitStatus(t, b, "the full stream", func(st bridgestatus.Status) bool {
		return slices.ContainsFunc(st.Bridge.Problems, func(p health.Problem) bool {
			return strings.HasSuffix(p.Why, publish.ReasonStreamFull+" in OUTBOX")
		})
	})
	limit(-1)
	awaitMessages(t, s, "OUTBOX", 300)
	s.WaitConfirmed(t)
	awaitMessages(t, s, "OTHER", 36000)
	next := [3]int{3, 1, 2} // of each aggregate
	for _, m := range inprocess.Stored(t, s.JS, "outbox.>") {
		var n int
		if _, err := fmt.Sscan(string(m.Data()), &n); err != nil || n != next[n%3] {
			t.Fatalf("row %s is stored, want %d: %v", m.Data(), next[n%3], err)
		}
		next[n%3] += 3
	}
}
