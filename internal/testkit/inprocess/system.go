package inprocess

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// System is a bridge whose first ten rows are stored and confirmed.
type System struct {
	URL    string
	NATS   *testkit.NATSServer
	JS     jetstream.JetStream
	Slot   string // slots belong to the cluster, so each test has its own
	Config *config.Config
	Bridge *Bridge
}

// New starts a System in a new database of pg. If stream is nil, the bridge creates the stream.
func New(t *testing.T, pg *testkit.PG, stream *jetstream.StreamConfig) *System {
	t.Helper()
	s := &System{URL: pg.PlainDatabase(t), NATS: LeastPrivilegeNATS(t)}
	testkit.Exec(t, s.URL, OutboxTable)
	if stream != nil {
		stream.Name, stream.Subjects = "OUTBOX", []string{"outbox.>"}
		s.NATS.Stream(t, *stream)
	}
	s.Slot = "of_" + s.URL[strings.LastIndexByte(s.URL, '/')+1:strings.IndexByte(s.URL, '?')]
	s.Config = LeastPrivilegeConfig(t, pg, s.URL, s.NATS, Config+"slot: {name: "+s.Slot+"}\n")
	s.JS = s.NATS.JetStream(t)
	s.Bridge = Start(t, s.Config)
	s.Bridge.Eventually(t, 20*time.Second, func() bool { return Slots(t, s.URL, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "the slot is active")
	s.Insert(t, 1, 10)
	s.WaitConfirmed(t)
	return s
}

// Insert commits a row for each number. The number is the payload.
func (s *System) Insert(t *testing.T, from, to int) {
	t.Helper()
	testkit.Exec(t, s.URL, fmt.Sprintf("INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) "+
		"SELECT 'order', 'o'||(i%%3), 'placed', to_jsonb(i) FROM generate_series(%d,%d) i", from, to))
}

// WaitConfirmed waits until the current LSN is confirmed to PostgreSQL.
func (s *System) WaitConfirmed(t *testing.T) {
	t.Helper()
	end := testkit.Value[string](t, s.URL, "SELECT pg_current_wal_lsn()::text")
	testkit.Eventually(t, 20*time.Second, func() bool { return Slots(t, s.URL, "confirmed_flush_lsn >= '"+end+"'") == 1 }, "%s is confirmed", end)
}

// StoredCounts returns how often the stream holds each row, by its number.
func (s *System) StoredCounts(t *testing.T) map[int]int {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Patience(10*time.Second))
	defer cancel()
	found := map[int]int{}
	st, err := s.JS.Stream(ctx, "OUTBOX")
	if err != nil {
		return found
	}
	state := st.CachedInfo().State
	for seq := state.FirstSeq; seq <= state.LastSeq; seq++ {
		m, err := st.GetMsg(ctx, seq)
		var n int
		if err == nil && json.Unmarshal(m.Data, &n) == nil {
			found[n]++
		}
	}
	return found
}

// RestartAndCheck starts the bridge again and inserts five more rows. Then every row from number from on must be stored once, and no
// row twice.
func (s *System) RestartAndCheck(t *testing.T, from, to int) {
	t.Helper()
	s.Bridge = Start(t, s.Config)
	s.Insert(t, to+1, to+5)
	s.Bridge.Eventually(t, 20*time.Second, func() bool { return s.StoredCounts(t)[to+5] > 0 }, "the new rows are stored")
	s.WaitConfirmed(t)
	found := s.StoredCounts(t)
	for n := from; n <= to+5; n++ {
		if found[n] != 1 {
			t.Errorf("row %d is stored %d times", n, found[n])
		}
	}
	for n, times := range found {
		if times > 1 {
			t.Errorf("row %d is stored %d times", n, times)
		}
	}
	if err := s.Bridge.End(t); err != nil {
		t.Fatal(err)
	}
}
