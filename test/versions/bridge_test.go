package versions_test

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

const timeout = 30 * time.Second

func insert(t *testing.T, s *env.System, n int) {
	t.Helper()
	testkit.Exec(t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload)
		SELECT 'order', (n % 3)::text, 'placed', '{"total": 1.10}' FROM generate_series(1, $1::int) n`, n)
}

// wantClean requires that the stream contains every committed row once, and in order.
func wantClean(t *testing.T, s *env.System) {
	t.Helper()
	s.AwaitAll(t, timeout)
	if report := s.Compare(t); report.Committed == 0 || !report.Clean() {
		t.Fatalf("stream and committed rows differ: %s", report)
	}
}

func lsn(t *testing.T, s *env.System, query string) decoder.LSN {
	t.Helper()
	at, err := decoder.ParseLSN(testkit.Value[string](t, s.URL, query))
	if err != nil {
		t.Fatal(err)
	}
	return at
}

const (
	confirmedFlush = "SELECT confirmed_flush_lsn::text FROM pg_replication_slots"
	walEnd         = "SELECT pg_current_wal_insert_lsn()::text"
)

func TestNothingIsConfirmedAfterThePublicationIsDropped(t *testing.T) {
	testkit.Long(t)
	s := env.New(t, env.Options{})
	p := s.Start(t)
	insert(t, s, 10)
	s.AwaitAll(t, timeout)
	testkit.Exec(t, s.URL, "DROP PUBLICATION tidegate")
	dropped := lsn(t, s, walEnd)
	insert(t, s, 10)
	if code := p.Wait(t, timeout); code != exitcode.Drift {
		t.Fatalf("the bridge ended with %d, not %d", code, exitcode.Drift)
	}
	if !strings.Contains(p.Log(), "publication tidegate") {
		t.Error("the log does not name the publication")
	}
	if got := lsn(t, s, confirmedFlush); got > dropped {
		t.Errorf("%s is confirmed, although rows after %s were not sent", got, dropped)
	}
}

func TestLostSlotStopsTheBridgeAndTheGapIsReported(t *testing.T) {
	testkit.Long(t)
	s := env.New(t, env.Options{Postgres: []testkit.PGOption{testkit.Conf("max_slot_wal_keep_size", "1MB")}})
	p := s.Start(t)
	insert(t, s, 10)
	s.AwaitAll(t, timeout)
	env.Stop(t, p)
	confirmed := lsn(t, s, confirmedFlush)
	loseSlot(t, s.URL)
	p = s.Launch(t)
	if code := p.Wait(t, timeout); code != exitcode.SlotLost {
		t.Fatalf("the bridge ended with %d, not %d", code, exitcode.SlotLost)
	}
	if !strings.Contains(p.Log(), confirmed.String()) {
		t.Errorf("the log does not contain the start of the gap, %s", confirmed)
	}
}

func TestInterruptedFirstStartLeavesNoSlotBehind(t *testing.T) {
	testkit.Long(t)
	s := env.New(t, env.Options{})
	testkit.Exec(t, s.URL, "CREATE TABLE other (n int)")
	writer := testkit.Connect(t, s.URL)
	if _, err := writer.Exec(t.Context(), "BEGIN; INSERT INTO other VALUES (1)"); err != nil {
		t.Fatal(err)
	}
	slots := func() int { return testkit.Value[int](t, s.URL, "SELECT count(*)::int FROM pg_replication_slots") }
	p := s.Launch(t)
	testkit.Eventually(t, timeout, func() bool { return slots() == 1 }, "the bridge begins to create its slot")
	p.Signal(t, syscall.SIGTERM)
	if code := p.Wait(t, timeout); code != exitcode.OK {
		t.Errorf("the waiting bridge exited with code %d", code)
	}
	if slots() != 0 {
		t.Error("a slot was left behind")
	}
	p = s.Launch(t)
	testkit.Eventually(t, timeout, func() bool { return slots() == 1 }, "the bridge begins to create its slot again")
	if _, err := writer.Exec(t.Context(), "COMMIT"); err != nil {
		t.Fatal(err)
	}
	p.WaitLog(t, timeout, `"msg":"streaming"`)
	insert(t, s, 10)
	wantClean(t, s)
	env.Stop(t, p)
}

func TestPostgresRestartIsNotDelayedAndTheBridgeContinues(t *testing.T) {
	testkit.Long(t)
	s := env.New(t, env.Options{})
	p := s.Start(t)
	insert(t, s, 10)
	s.AwaitAll(t, timeout)
	if took := s.PG.Stop(t, testkit.Fast); took >= testkit.Patience(5*time.Second) {
		t.Errorf("the shutdown took %s", took)
	}
	s.PG.Start(t)
	insert(t, s, 10)
	wantClean(t, s)
	env.Stop(t, p)
	p = s.Start(t)
	insert(t, s, 10)
	wantClean(t, s)
	if n := p.Metric(t, "tidegate_skipped_stored_total"); n != 0 {
		t.Errorf("%v rows are sent again after a clean stop", n)
	}
	env.Stop(t, p)
}
