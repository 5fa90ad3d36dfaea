package repair_test

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/load"
)

// newWithLittleWAL starts a system whose PostgreSQL retains hardly any WAL for a slot.
func newWithLittleWAL(t *testing.T, config string) *env.System {
	t.Helper()
	return env.New(t, env.Options{Config: config, Postgres: []testkit.PGOption{testkit.Conf("max_slot_wal_keep_size", "1MB")}})
}

func TestReplayReplacesALostSlotUnderLoad(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := newWithLittleWAL(t, "")
	p := s.Start(t)
	w := load.Write(t, s.URL, 200, rand.Uint64())
	s.AwaitStored(t, 500)
	p.Kill(t)
	s.LoseSlot(t)

	standby := s.Launch(t) // it finds that the slot is lost, and reports what may be missing
	if code := standby.Wait(t, time.Minute); code != 4 {
		t.Fatalf("run on a lost slot ends with %d", code)
	}
	for _, text := range []string{"may be missing", `: (1 row|([02-9]|\d\d+) rows) created since`, "tidegate recover"} {
		if !regexp.MustCompile(text).MatchString(standby.Log()) {
			t.Errorf("the log does not contain %q:\n%s", text, standby.Log())
		}
	}
	before := stored(s)
	run(t, s, 0, "replay", "--dry-run")
	if got := testkit.Value[string](t, s.URL, "SELECT wal_status FROM pg_replication_slots"); got != "lost" || stored(s) != before {
		t.Fatalf("the dry run has changed the slot (%s) or the stream", got)
	}

	replay := s.Program.Start(t, testkit.Call{Args: []string{"replay", "--missing", "--follow"}, Config: s.Config})
	replay.WaitLog(t, time.Minute, `"msg":"streaming"`)
	standby = s.Launch(t)
	standby.WaitStandby(t, time.Minute)
	replay.WaitLog(t, time.Minute, "initial copy complete")
	s.AwaitStored(t, 1000)
	env.Stop(t, replay)
	standby.WaitLog(t, time.Minute, `"msg":"streaming"`)
	w.End()
	wantEachRowOnce(t, s)
	run(t, s, 0, "verify")
}

func stored(s *env.System) uint64 {
	n, _ := s.Stored()
	return n
}

// After the slot has been dropped and created again, no bridge may run until the replay is complete.
func TestImpossibleReplayIsRefusedBeforeTheSlotIsDropped(t *testing.T) {
	t.Parallel()
	s := newWithLittleWAL(t, "")
	p := s.Start(t)
	p.WaitLog(t, time.Minute, "initial copy complete") // an interrupted initial copy starts over
	p.Kill(t)
	s.LoseSlot(t)
	wantRefusal := func(code int, reason string, args ...string) {
		t.Helper()
		if out := run(t, s, code, args...); !strings.Contains(out, reason) {
			t.Errorf("%v does not print %q:\n%s", args, reason, out)
		}
		if got := testkit.Value[string](t, s.URL, "SELECT wal_status FROM pg_replication_slots"); got != "lost" {
			t.Errorf("%v has replaced the slot: %s", args, got)
		}
	}
	wantRefusal(2, "there is no row with id 5", "replay", "--from-id", "5")
	s.Role.Expect("row-level security", "invalid input syntax")
	testkit.Exec(t, s.URL, "ALTER TABLE outbox ENABLE ROW LEVEL SECURITY")
	wantRefusal(5, "BYPASSRLS", "replay", "--missing", "--follow")
	s.Config = strings.Replace(s.Config, "stream: OUTBOX}", "stream: OUTBOX, rows: deleted}", 1)
	for _, args := range [][]string{{"verify", "--repair"}, {"replay", "--missing"}, {"replay", "--redeliver", "--all", "--dry-run"}} {
		wantRefusal(2, "they can no longer be read", args...)
	}
	wantRefusal(4, "may be missing", "run")
}

func TestRunReplacesALostSlotIfConfigured(t *testing.T) {
	t.Parallel()
	s := newWithLittleWAL(t, env.Config+"slot: {on_lost: replay}\n")
	p := s.Start(t)
	w := load.Write(t, s.URL, 100, rand.Uint64())
	s.AwaitStored(t, 300)
	p.Kill(t)
	s.LoseSlot(t)
	s.Start(t).WaitLog(t, time.Minute, "initial copy complete")
	w.End()
	wantEachRowOnce(t, s)
}

func TestRedeliveredRowsAreMarkedAndNotCountedAsDuplicates(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := env.New(t, env.Options{})
	s.Start(t)
	testkit.Exec(t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'order', n % 10, 'e', jsonb_build_object('n', n) FROM generate_series(1, 500) n`)
	s.AwaitAll(t, time.Minute)
	if out := run(t, s, 0, "replay", "--redeliver", "--aggregate", "order/7"); !strings.Contains(out, "Published 50 rows again") {
		t.Error(out)
	}
	if n := stored(s); n != 550 {
		t.Errorf("%d messages are stored, not 550", n)
	}
	stream, err := s.JS.Stream(t.Context(), env.Stream)
	if err != nil {
		t.Fatal(err)
	}
	m, err := stream.GetMsg(t.Context(), 501)
	if err != nil {
		t.Fatal(err)
	}
	if id := m.Header.Get("Nats-Msg-Id"); !strings.Contains(id, ";replay=") || m.Header.Get("Tidegate-Late") != "replay" || m.Subject != "outbox.order.7" || string(m.Data) != `{"n": 7}` {
		t.Errorf("%s %v %s", m.Subject, m.Header, m.Data)
	}
	// Rows that arrive through the slot afterwards have their normal ids again.
	testkit.Exec(t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'order', n % 10, 'e', jsonb_build_object('n', n) FROM generate_series(501, 1000) n`)
	s.AwaitAll(t, time.Minute)
	run(t, s, 0, "verify")
	for _, args := range [][]string{{"replay", "--redeliver"}, {"replay", "--follow"}} {
		if out := run(t, s, 2, args...); !strings.Contains(out, "what to do") {
			t.Error(fmt.Sprint(args), out)
		}
	}
}
