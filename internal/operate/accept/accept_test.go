package accept_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/operate/accept"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const streamConfig = `{"name":"OUTBOX","subjects":["outbox.*.*"]}`

func TestDataLossInNATSStopsTheBridgeUntilAccepted(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	recreateStream := func(ctx context.Context, s *inprocess.System) error {
		if err := s.JS.DeleteStream(ctx, "OUTBOX"); err != nil {
			return err
		}
		var cfg jetstream.StreamConfig
		if err := json.Unmarshal([]byte(streamConfig), &cfg); err != nil {
			return err
		}
		_, err := s.JS.CreateStream(ctx, cfg)
		return err
	}
	var older []byte
	for _, tc := range []struct {
		name     string
		before   func(ctx context.Context, s *inprocess.System) error
		do       func(ctx context.Context, s *inprocess.System) error
		wantText string
		found    string
		from     int // rows from this one on must be stored in the end
	}{
		{name: "stream deleted", do: func(ctx context.Context, s *inprocess.System) error { return s.JS.DeleteStream(ctx, "OUTBOX") }, wantText: "sequences 1 to 10", found: "sequences 1 to 10", from: 11},
		{name: "stream recreated", do: recreateStream, wantText: "sequences 1 to 10", found: "sequences 1 to 10", from: 11},
		{name: "stream recreated and filled beyond the checkpoint", do: func(ctx context.Context, s *inprocess.System) error {
			if err := recreateStream(ctx, s); err != nil {
				return err
			}
			for range 20 {
				if _, err := s.JS.Publish(ctx, "outbox.others.x", []byte("other")); err != nil {
					return err
				}
			}
			return nil
		}, wantText: "sequences 1 to 10", found: "sequences 1 to 10", from: 11},
		{name: "stream purged", do: func(ctx context.Context, s *inprocess.System) error {
			st, err := s.JS.Stream(ctx, "OUTBOX")
			if err != nil {
				return err
			}
			return st.Purge(ctx)
		}, wantText: "sequences 1 to 1", found: "sequences 1 to 1", from: 12},
		{name: "checkpoint key deleted", do: func(ctx context.Context, s *inprocess.System) error {
			kv, err := s.JS.KeyValue(ctx, "tidegate")
			if err != nil {
				return err
			}
			return kv.Delete(ctx, "app")
		}, wantText: "key app of KV bucket tidegate was deleted", found: "there is no checkpoint", from: 1},
		{name: "checkpoint bucket deleted", do: func(ctx context.Context, s *inprocess.System) error { return s.JS.DeleteKeyValue(ctx, "tidegate") }, wantText: "bucket tidegate was deleted", found: "there is no checkpoint", from: 1},
		{name: "checkpoint key reset", before: func(ctx context.Context, s *inprocess.System) error {
			kv, err := s.JS.KeyValue(ctx, "tidegate")
			if err != nil {
				return err
			}
			e, err := kv.Get(ctx, "app")
			if err == nil {
				older = e.Value()
			}
			return err
		}, do: func(ctx context.Context, s *inprocess.System) error {
			kv, err := s.JS.KeyValue(ctx, "tidegate")
			if err != nil {
				return err
			}
			_, err = kv.Put(ctx, "app", older)
			return err
		}, wantText: "reset to an older state", found: "the slot was confirmed up to", from: 1},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			s := inprocess.New(t, testkit.SharedPostgres(t), nil)
			ctx := t.Context()
			if tc.before != nil {
				if err := tc.before(ctx, s); err != nil {
					t.Fatal(err)
				}
				s.Insert(t, 11, 11)
				s.WaitConfirmed(t)
			}
			if err := tc.do(ctx, s); err != nil {
				t.Fatal(err)
			}
			if tc.before == nil {
				s.Insert(t, 11, 11)
			}
			inserted := testkit.Value[string](t, s.URL, "SELECT pg_current_wal_lsn()::text")
			inprocess.WantExit(t, s.Bridge, 5*time.Second, exitcode.NATS, tc.wantText)
			if tc.from > 10 && inprocess.Slots(t, s.URL, "confirmed_flush_lsn >= '"+inserted+"'") > 0 {
				t.Error("an LSN after the loss was confirmed")
			}
			s.Insert(t, 12, 13)
			inprocess.WantExit(t, inprocess.Start(t, s.Config), 20*time.Second, exitcode.NATS) // a new process ends in the same way
			s.Insert(t, 14, 15)
			a, err := inprocess.CheckAccept(t, s.Config)
			if err != nil {
				t.Fatal(err)
			}
			if purged := slices.ContainsFunc(a.Findings, func(f history.Finding) bool { return f.Purged }); purged != (tc.name == "stream purged") {
				t.Errorf("found a purge: %t", purged)
			}
			inprocess.AcceptAll(t, s.Config, tc.found)
			s.RestartAndCheck(t, tc.from, 15)
		})
	}
}

func TestRestoredNATSStopsTheBridgeUntilAccepted(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	for _, running := range []bool{true, false} {
		t.Run(fmt.Sprintf("running=%v", running), func(t *testing.T) {
			t.Parallel()
			s := inprocess.New(t, testkit.SharedPostgres(t), nil)
			backup := s.NATS.Backup(t)
			s.Insert(t, 11, 20)
			s.WaitConfirmed(t)
			if !running {
				if err := s.Bridge.End(t); err != nil {
					t.Fatal(err)
				}
			}
			s.NATS.Restore(t, backup)
			if running {
				inprocess.WantExit(t, s.Bridge, 5*time.Second, exitcode.NATS, "sequences 11 to 20")
			}
			inprocess.WantExit(t, inprocess.Start(t, s.Config), 20*time.Second, exitcode.NATS, "NATS has lost what it acknowledged between the two")
			s.Insert(t, 21, 23)
			inprocess.AcceptAll(t, s.Config, "the slot was confirmed up to")
			s.RestartAndCheck(t, 21, 23)
		})
	}
}

func TestMessagesRemovedByRetentionDoNotStopTheBridge(t *testing.T) {
	testkit.Long(t)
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
			s := inprocess.New(t, testkit.SharedPostgres(t), &cfg)
			ctx := t.Context()
			st, err := s.JS.Stream(ctx, "OUTBOX")
			if err != nil {
				t.Fatal(err)
			}
			s.Insert(t, 11, 20)
			s.WaitConfirmed(t)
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
				if _, err := s.JS.UpdateStream(ctx, edited); err != nil {
					t.Fatal(err)
				}
			case "age":
				testkit.Eventually(t, 10*time.Second, func() bool { return inprocess.Messages(t, s.JS, "OUTBOX") == 0 }, "all messages expire")
			}
			select { // longer than two checks of the streams
			case err := <-s.Bridge.Done:
				t.Fatalf("ended: %v (%s)", err, exitcode.Hint(err))
			case <-time.After(4 * time.Second):
			}
			s.Insert(t, 21, 25)
			s.WaitConfirmed(t)
			if err := s.Bridge.End(t); err != nil {
				t.Fatal(err)
			}
			again := inprocess.Start(t, s.Config)
			s.Insert(t, 26, 30)
			s.WaitConfirmed(t)
			if err := again.End(t); err != nil {
				t.Fatal(err)
			}
		})
	}
}

// Two databases must not publish as one source, because their message ids could be the same.
func TestCloneOfTheDatabaseIsRefused(t *testing.T) {
	t.Parallel()
	s := inprocess.New(t, testkit.SharedPostgres(t), nil)
	clone := testkit.SharedPostgres(t).PlainDatabase(t)
	testkit.Exec(t, clone, inprocess.OutboxTable)
	cfg := inprocess.Load(t, inprocess.Config+"slot: {name: clone}\n", map[string]string{"PG": clone, "NATS": s.NATS.URL()})
	err := inprocess.Start(t, cfg).Wait(t, 20*time.Second)
	if exitcode.Code(err) != exitcode.Drift || !strings.Contains(err.Error(), "is being published from") || !strings.Contains(exitcode.Hint(err), "such as a copy of production") {
		t.Fatalf("ended with %v (code %d, hint %q)", err, exitcode.Code(err), exitcode.Hint(err))
	}
	testkit.Exec(t, clone, "SELECT pg_create_logical_replication_slot('clone', 'pgoutput')")
	if _, err := inprocess.CheckAccept(t, cfg); exitcode.Code(err) != exitcode.Drift || !strings.Contains(exitcode.Hint(err), "source.name") {
		t.Fatalf("accept takes over the source of a running bridge: %v", err)
	}
	if err := s.Bridge.End(t); err != nil {
		t.Fatal(err)
	}
}

func TestDatabaseWithoutPublishedEventsIsRefusedUntilAccepted(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for _, tc := range []struct {
		name     string
		lose     func(t *testing.T, pg *testkit.PG, s *inprocess.System)
		wantText string
	}{
		{"restored backup", func(t *testing.T, pg *testkit.PG, _ *inprocess.System) { pg.Restore(t) }, "the server's WAL ends at"},
		{"promoted standby with its slot", func(t *testing.T, pg *testkit.PG, _ *inprocess.System) { pg.FailOver(t) }, "timeline 1 ended at"},
		{"promoted standby with a new slot", func(t *testing.T, pg *testkit.PG, s *inprocess.System) {
			pg.FailOver(t)
			testkit.DropSlots(t, s.URL)
			testkit.Exec(t, s.URL, "SELECT pg_create_logical_replication_slot('"+s.Slot+"', 'pgoutput')")
		}, "timeline 1 ended at"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			pg := testkit.Postgres(t)
			s := inprocess.New(t, pg, nil)
			pg.Backup(t)
			testkit.Eventually(t, 20*time.Second, func() bool { return inprocess.Slots(t, s.URL, "active") == 1 }, "the slot is active again")
			testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) "+
				"SELECT 'order', 'o'||(i%3), 'lost', to_jsonb(i) FROM generate_series(101,125) i, generate_series(1,200) g WHERE g = 1")
			testkit.Exec(t, s.URL, "CREATE TABLE filler AS SELECT repeat('x', 500) FROM generate_series(1, 2000)")
			testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', 'o1', 'lost', '126')")
			s.WaitConfirmed(t)
			lost := testkit.Column[string](t, s.URL, "SELECT 'app/public.outbox/' || id FROM outbox WHERE event_type = 'lost' ORDER BY seq")
			if err := s.Bridge.End(t); err != nil {
				t.Fatal(err)
			}
			tc.lose(t, pg, s)
			inprocess.WantExit(t, inprocess.Start(t, s.Config), 30*time.Second, exitcode.Drift, tc.wantText, fmt.Sprintf("the streams hold %d events that this server does not have", len(lost)), lost[0])
			s.Insert(t, 11, 15)
			if ids := inprocess.AcceptAll(t, s.Config, "published events that this server does not have"); tc.name != "restored backup" && fmt.Sprint(slices.Sorted(slices.Values(ids))) != fmt.Sprint(slices.Sorted(slices.Values(lost))) {
				t.Errorf("listed %v\nwant   %v", ids, lost)
			}
			s.RestartAndCheck(t, 1, 15)
		})
	}
}

// A stopped bridge whose checkpoint, streams and database agree has no findings.
func TestAcceptIsRefusedWhileABridgeRunsOrWithoutASlot(t *testing.T) {
	t.Parallel()
	s := inprocess.New(t, testkit.SharedPostgres(t), nil)
	read := func() (*accept.Acceptance, error) { return inprocess.CheckAccept(t, s.Config) }
	if _, err := read(); exitcode.Code(err) != exitcode.Usage || !strings.Contains(exitcode.Hint(err), "stop all instances") {
		t.Fatalf("got %v", err)
	}
	if err := s.Bridge.End(t); err != nil {
		t.Fatal(err)
	}
	a, err := read()
	if err != nil || len(a.Findings) > 0 || len(a.Events) > 0 {
		t.Fatalf("got %+v, %v", a, err)
	}
	testkit.DropSlots(t, s.URL)
	if _, err = read(); exitcode.Code(err) != exitcode.SlotLost || !strings.Contains(exitcode.Hint(err), "tidegate recover") {
		t.Fatalf("got %v", err)
	}
	testkit.Exec(t, s.URL, testkit.CreateSlotSQL(s.Config.Slot.Name))
	if _, err := read(); err != nil {
		t.Fatalf("with the advised slot: %v", err)
	}
}
