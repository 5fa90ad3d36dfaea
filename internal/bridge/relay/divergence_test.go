package relay_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/operate/accept"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/slot"
)

// bridgeEnv is a bridge whose first ten rows are stored and confirmed.
type bridgeEnv struct {
	url  string
	nats *testkit.NATSServer
	js   jetstream.JetStream
	slot string // slots belong to the cluster, so each test has its own
	cfg  *config.Config
	b    *bridge
}

func newBridgeEnv(t *testing.T, pg *testkit.PG, stream *jetstream.StreamConfig) *bridgeEnv {
	t.Helper()
	s := &bridgeEnv{url: pg.Database(t), nats: leastPrivilegeNATS(t)}
	testkit.Exec(t, s.url, outboxTable)
	if stream != nil {
		stream.Name, stream.Subjects = "OUTBOX", []string{"outbox.>"}
		s.nats.Stream(t, *stream)
	}
	s.slot = "of_" + s.url[strings.LastIndexByte(s.url, '/')+1:strings.IndexByte(s.url, '?')]
	s.cfg = leastPrivilegeConfig(t, pg, s.url, s.nats, eventConfig+"slot: {name: "+s.slot+"}\n")
	s.js = s.nats.JetStream(t)
	s.b = start(t, s.cfg)
	testkit.Eventually(t, 20*time.Second, func() bool { return slots(t, s.url, "active AND confirmed_flush_lsn IS NOT NULL") == 1 }, "the slot is active")
	s.insert(t, 1, 10)
	s.waitConfirmed(t)
	return s
}

// insert commits a row for each number. The number is the payload.
func (s *bridgeEnv) insert(t *testing.T, from, to int) {
	t.Helper()
	testkit.Exec(t, s.url, fmt.Sprintf("INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) "+
		"SELECT 'order', 'o'||(i%%3), 'placed', to_jsonb(i) FROM generate_series(%d,%d) i", from, to))
}

// waitConfirmed waits until the current LSN is confirmed to PostgreSQL.
func (s *bridgeEnv) waitConfirmed(t *testing.T) {
	t.Helper()
	end := testkit.Value[string](t, s.url, "SELECT pg_current_wal_lsn()::text")
	testkit.Eventually(t, 20*time.Second, func() bool { return slots(t, s.url, "confirmed_flush_lsn >= '"+end+"'") == 1 }, "%s is confirmed", end)
}

// storedCounts returns how often the stream holds each row, by its number.
func (s *bridgeEnv) storedCounts(t *testing.T) map[int]int {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	found := map[int]int{}
	st, err := s.js.Stream(ctx, "OUTBOX")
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

// accept is acceptAll for this bridge.
func (s *bridgeEnv) accept(t *testing.T, wantText string) []string {
	t.Helper()
	return acceptAll(t, s.cfg, wantText)
}

// readDivergence compares PostgreSQL and NATS, and returns the findings to accept.
func readDivergence(t *testing.T, cfg *config.Config) (*accept.Acceptance, error) {
	t.Helper()
	a, err := accept.Check(t.Context(), cfg, slog.New(slog.NewTextHandler(t.Output(), nil)))
	if err == nil {
		t.Cleanup(a.Close)
	}
	return a, err
}

// acceptAll accepts all findings, which must contain the text, and returns the ids of events that the database does not have.
func acceptAll(t *testing.T, cfg *config.Config, wantText string) []string {
	t.Helper()
	a, err := readDivergence(t, cfg)
	if err != nil {
		t.Fatal(err)
	}
	var found strings.Builder
	for _, f := range a.Findings {
		fmt.Fprintf(&found, "%s; lost: %s\n", f.What, f.Lost)
	}
	t.Log(found.String())
	if !strings.Contains(found.String(), wantText) {
		t.Fatalf("found %q, want %q", found.String(), wantText)
	}
	if err := a.Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	var ids []string
	for _, e := range a.Events {
		ids = append(ids, e.MsgID)
	}
	return ids
}

// restartAndCheck starts the bridge again and inserts five more rows. Then every row from number from on must be stored once, and no
// row twice.
func (s *bridgeEnv) restartAndCheck(t *testing.T, from, to int) {
	t.Helper()
	s.b = start(t, s.cfg)
	s.insert(t, to+1, to+5)
	testkit.Eventually(t, 20*time.Second, func() bool { return s.storedCounts(t)[to+5] > 0 || ended(s.b) }, "the bridge continues")
	s.waitConfirmed(t)
	found := s.storedCounts(t)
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
	if err := s.b.end(t); err != nil {
		t.Fatal(err)
	}
}

func ended(b *bridge) bool {
	select {
	case err := <-b.done:
		b.done <- err
		return true
	default:
		return false
	}
}

// wantExit waits until the bridge ends, and checks the exit code, the error, and that the hint names tidegate recover.
func wantExit(t *testing.T, b *bridge, within time.Duration, code int, wantText ...string) {
	t.Helper()
	began := time.Now()
	err := b.wait(t, within)
	t.Logf("after %s: %v", time.Since(began).Round(time.Millisecond), err)
	t.Log(exitcode.Hint(err))
	if exitcode.Code(err) != code || !strings.Contains(exitcode.Hint(err), "tidegate recover") {
		t.Fatalf("ended with exit %d and hint %q, want %d", exitcode.Code(err), exitcode.Hint(err), code)
	}
	for _, text := range wantText {
		if !strings.Contains(err.Error(), text) {
			t.Fatalf("the error does not contain %q", text)
		}
	}
}

const streamConfig = `{"name":"OUTBOX","subjects":["outbox.*.*"]}`

func TestDataLossInNATSStopsTheBridgeUntilAccepted(t *testing.T) {
	t.Parallel()
	recreateStream := func(ctx context.Context, s *bridgeEnv) error {
		if err := s.js.DeleteStream(ctx, "OUTBOX"); err != nil {
			return err
		}
		var cfg jetstream.StreamConfig
		if err := json.Unmarshal([]byte(streamConfig), &cfg); err != nil {
			return err
		}
		_, err := s.js.CreateStream(ctx, cfg)
		return err
	}
	var older []byte
	for _, tc := range []struct {
		name     string
		before   func(ctx context.Context, s *bridgeEnv) error
		do       func(ctx context.Context, s *bridgeEnv) error
		wantText string
		found    string
		from     int // rows from this one on must be stored in the end
	}{
		{name: "stream deleted", do: func(ctx context.Context, s *bridgeEnv) error { return s.js.DeleteStream(ctx, "OUTBOX") }, wantText: "sequences 1 to 10", found: "sequences 1 to 10", from: 11},
		{name: "stream recreated", do: recreateStream, wantText: "sequences 1 to 10", found: "sequences 1 to 10", from: 11},
		{name: "stream recreated and filled beyond the checkpoint", do: func(ctx context.Context, s *bridgeEnv) error {
			if err := recreateStream(ctx, s); err != nil {
				return err
			}
			for range 20 {
				if _, err := s.js.Publish(ctx, "outbox.others.x", []byte("other")); err != nil {
					return err
				}
			}
			return nil
		}, wantText: "sequences 1 to 10", found: "sequences 1 to 10", from: 11},
		{name: "stream purged", do: func(ctx context.Context, s *bridgeEnv) error {
			st, err := s.js.Stream(ctx, "OUTBOX")
			if err != nil {
				return err
			}
			return st.Purge(ctx)
		}, wantText: "sequences 1 to 1", found: "sequences 1 to 1", from: 12},
		{name: "checkpoint key deleted", do: func(ctx context.Context, s *bridgeEnv) error {
			kv, err := s.js.KeyValue(ctx, "tidegate")
			if err != nil {
				return err
			}
			return kv.Delete(ctx, "app")
		}, wantText: "key app of KV bucket tidegate was deleted", found: "there is no checkpoint", from: 1},
		{name: "checkpoint bucket deleted", do: func(ctx context.Context, s *bridgeEnv) error { return s.js.DeleteKeyValue(ctx, "tidegate") }, wantText: "bucket tidegate was deleted", found: "there is no checkpoint", from: 1},
		{name: "checkpoint key reset", before: func(ctx context.Context, s *bridgeEnv) error {
			kv, err := s.js.KeyValue(ctx, "tidegate")
			if err != nil {
				return err
			}
			e, err := kv.Get(ctx, "app")
			if err == nil {
				older = e.Value()
			}
			return err
		}, do: func(ctx context.Context, s *bridgeEnv) error {
			kv, err := s.js.KeyValue(ctx, "tidegate")
			if err != nil {
				return err
			}
			_, err = kv.Put(ctx, "app", older)
			return err
		}, wantText: "reset to an older state", found: "the slot was confirmed up to", from: 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			s := newBridgeEnv(t, testkit.SharedPostgres(t), nil)
			ctx := t.Context()
			if tc.before != nil {
				if err := tc.before(ctx, s); err != nil {
					t.Fatal(err)
				}
				s.insert(t, 11, 11)
				s.waitConfirmed(t)
			}
			if err := tc.do(ctx, s); err != nil {
				t.Fatal(err)
			}
			if tc.before == nil {
				s.insert(t, 11, 11)
			}
			inserted := testkit.Value[string](t, s.url, "SELECT pg_current_wal_lsn()::text")
			wantExit(t, s.b, 5*time.Second, exitcode.NATS, tc.wantText)
			if tc.from > 10 && slots(t, s.url, "confirmed_flush_lsn >= '"+inserted+"'") > 0 {
				t.Error("an LSN after the loss was confirmed")
			}
			s.insert(t, 12, 13)
			wantExit(t, start(t, s.cfg), 20*time.Second, exitcode.NATS) // a new process ends in the same way
			s.insert(t, 14, 15)
			s.accept(t, tc.found)
			s.restartAndCheck(t, tc.from, 15)
		})
	}
}

func TestRestoredNATSStopsTheBridgeUntilAccepted(t *testing.T) {
	t.Parallel()
	for _, running := range []bool{true, false} {
		t.Run(fmt.Sprintf("running=%v", running), func(t *testing.T) {
			t.Parallel()
			s := newBridgeEnv(t, testkit.SharedPostgres(t), nil)
			backup := s.nats.Backup(t)
			s.insert(t, 11, 20)
			s.waitConfirmed(t)
			if !running {
				if err := s.b.end(t); err != nil {
					t.Fatal(err)
				}
			}
			s.nats.Restore(t, backup)
			if running {
				wantExit(t, s.b, 5*time.Second, exitcode.NATS, "sequences 11 to 20")
			}
			wantExit(t, start(t, s.cfg), 20*time.Second, exitcode.NATS, "NATS has lost what it acknowledged between the two")
			s.insert(t, 21, 23)
			s.accept(t, "the slot was confirmed up to")
			s.restartAndCheck(t, 21, 23)
		})
	}
}

func TestMessagesRemovedByRetentionDoNotStopTheBridge(t *testing.T) {
	t.Parallel()
	for name, cfg := range map[string]jetstream.StreamConfig{
		"age":                  {MaxAge: time.Second, Duplicates: time.Second},
		"message limit":        {MaxMsgs: 3},
		"limit per subject":    {MaxMsgsPerSubject: 1},
		"consumed":             {Retention: jetstream.WorkQueuePolicy},
		"configuration edited": {},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newBridgeEnv(t, testkit.SharedPostgres(t), &cfg)
			ctx := t.Context()
			st, err := s.js.Stream(ctx, "OUTBOX")
			if err != nil {
				t.Fatal(err)
			}
			s.insert(t, 11, 20)
			s.waitConfirmed(t)
			switch name {
			case "consumed":
				cons, err := st.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "d", AckPolicy: jetstream.AckExplicitPolicy})
				if err != nil {
					t.Fatal(err)
				}
				batch, err := cons.Fetch(20)
				if err != nil {
					t.Fatal(err)
				}
				for m := range batch.Messages() {
					if err := m.DoubleAck(ctx); err != nil {
						t.Fatal(err)
					}
				}
			case "configuration edited":
				edited := st.CachedInfo().Config
				edited.MaxMsgs, edited.Discard, edited.Description = 2, jetstream.DiscardOld, "edited"
				if _, err := s.js.UpdateStream(ctx, edited); err != nil {
					t.Fatal(err)
				}
			case "age":
				testkit.Eventually(t, 10*time.Second, func() bool { return messages(t, s.js, "OUTBOX") == 0 }, "all messages expire")
			}
			select { // longer than two checks of the streams
			case err := <-s.b.done:
				t.Fatalf("ended: %v (%s)", err, exitcode.Hint(err))
			case <-time.After(4 * time.Second):
			}
			s.insert(t, 21, 25)
			s.waitConfirmed(t)
			if err := s.b.end(t); err != nil {
				t.Fatal(err)
			}
			again := start(t, s.cfg)
			s.insert(t, 26, 30)
			s.waitConfirmed(t)
			if err := again.end(t); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// Two databases must not publish as one source, because their message ids could be the same.
func TestCloneOfTheDatabaseIsRefused(t *testing.T) {
	t.Parallel()
	s := newBridgeEnv(t, testkit.SharedPostgres(t), nil)
	clone := testkit.SharedPostgres(t).Database(t)
	testkit.Exec(t, clone, outboxTable)
	cfg := load(t, eventConfig+"slot: {name: clone}\n", map[string]string{"PG": clone, "NATS": s.nats.URL()})
	err := start(t, cfg).wait(t, 20*time.Second)
	if exitcode.Code(err) != exitcode.Drift || !strings.Contains(err.Error(), "is being published from") || !strings.Contains(exitcode.Hint(err), "such as a copy of production") {
		t.Fatalf("ended with %v (code %d, hint %q)", err, exitcode.Code(err), exitcode.Hint(err))
	}
	testkit.Exec(t, clone, "SELECT pg_create_logical_replication_slot('clone', 'pgoutput')")
	if _, err := readDivergence(t, cfg); exitcode.Code(err) != exitcode.Drift || !strings.Contains(exitcode.Hint(err), "source.name") {
		t.Fatalf("accept takes over the source of a running bridge: %v", err)
	}
	if err := s.b.end(t); err != nil {
		t.Fatal(err)
	}
}

func TestDatabaseWithoutPublishedEventsIsRefusedUntilAccepted(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name     string
		lose     func(t *testing.T, pg *testkit.PG, s *bridgeEnv)
		wantText string
	}{
		{"restored backup", func(t *testing.T, pg *testkit.PG, _ *bridgeEnv) { pg.Restore(t) }, "the server's WAL ends at"},
		{"promoted standby with its slot", func(t *testing.T, pg *testkit.PG, _ *bridgeEnv) { pg.FailOver(t) }, "timeline 1 ended at"},
		{"promoted standby with a new slot", func(t *testing.T, pg *testkit.PG, s *bridgeEnv) {
			pg.FailOver(t)
			testkit.DropSlots(t, s.url)
			testkit.Exec(t, s.url, "SELECT pg_create_logical_replication_slot('"+s.slot+"', 'pgoutput')")
		}, "timeline 1 ended at"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			pg := testkit.Postgres(t)
			s := newBridgeEnv(t, pg, nil)
			pg.Backup(t)
			testkit.Eventually(t, 20*time.Second, func() bool { return slots(t, s.url, "active") == 1 }, "the slot is active again")
			testkit.Exec(t, s.url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) "+
				"SELECT 'order', 'o'||(i%3), 'lost', to_jsonb(i) FROM generate_series(101,125) i, generate_series(1,200) g WHERE g = 1")
			testkit.Exec(t, s.url, "CREATE TABLE filler AS SELECT repeat('x', 500) FROM generate_series(1, 2000)")
			testkit.Exec(t, s.url, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'o1', 'lost', '126')")
			s.waitConfirmed(t)
			lost := testkit.Column[string](t, s.url, "SELECT 'app/public.outbox/' || id FROM outbox WHERE event_type = 'lost' ORDER BY seq")
			if err := s.b.end(t); err != nil {
				t.Fatal(err)
			}
			tc.lose(t, pg, s)
			wantExit(t, start(t, s.cfg), 30*time.Second, exitcode.Drift, tc.wantText, fmt.Sprintf("the streams hold %d events that this server does not have", len(lost)), lost[0])
			s.insert(t, 11, 15)
			if ids := s.accept(t, "published events that this server does not have"); tc.name != "restored backup" && fmt.Sprint(slices.Sorted(slices.Values(ids))) != fmt.Sprint(slices.Sorted(slices.Values(lost))) {
				t.Errorf("listed %v\nwant   %v", ids, lost)
			}
			s.restartAndCheck(t, 1, 15)
		})
	}
}

// A stopped bridge whose checkpoint, streams and database agree has no findings.
func TestAcceptIsRefusedWhileABridgeRunsOrWithoutASlot(t *testing.T) {
	t.Parallel()
	s := newBridgeEnv(t, testkit.SharedPostgres(t), nil)
	read := func() (*accept.Acceptance, error) { return readDivergence(t, s.cfg) }
	if _, err := read(); exitcode.Code(err) != exitcode.Usage || !strings.Contains(exitcode.Hint(err), "stop all instances") {
		t.Fatalf("got %v", err)
	}
	if err := s.b.end(t); err != nil {
		t.Fatal(err)
	}
	a, err := read()
	if err != nil || len(a.Findings) > 0 || len(a.Events) > 0 {
		t.Fatalf("got %+v, %v", a, err)
	}
	testkit.DropSlots(t, s.url)
	if _, err = read(); exitcode.Code(err) != exitcode.SlotLost || !strings.Contains(exitcode.Hint(err), "tidegate recover") {
		t.Fatalf("got %v", err)
	}
	testkit.Exec(t, s.url, slot.CreateSlotSQL(s.cfg.Slot.Name))
	if _, err := read(); err != nil {
		t.Fatalf("with the advised slot: %v", err)
	}
}
