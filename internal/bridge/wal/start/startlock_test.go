package start_test

import (
	"bytes"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/start"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
)

// disableStartLock makes all instances go on without the start lock.
func disableStartLock(t *testing.T, url string) {
	t.Helper()
	if _, err := testkit.Connect(t, url).Exec(t.Context(), "SELECT pg_advisory_lock(hashtext('tidegate start'), hashtext('tidegate'))"); err != nil {
		t.Fatal(err)
	}
}

// newNumbered returns a system whose outbox has row 1, which its first start will copy.
func newNumbered(t *testing.T) *env.System {
	t.Helper()
	s := env.New(t, env.Options{
		Setup:  "DROP TABLE outbox; CREATE TABLE outbox " + numberedColumns,
		Config: inprocess.Config + "slot: {snapshot: publish}\n",
	})
	testkit.Exec(t, s.URL, "INSERT INTO outbox VALUES (1)")
	return s
}

func awaitRows(t *testing.T, s *env.System, want []string, bridges ...*inprocess.Bridge) {
	t.Helper()
	stored := func() []string { return storedIDs(t, s.JS, "outbox.order.1") }
	testkit.Eventually(t, time.Minute, func() bool {
		return slices.ContainsFunc(bridges, (*inprocess.Bridge).Ended) || slices.Contains(stored(), want[len(want)-1])
	}, "the last row is stored")
	for _, b := range bridges {
		b.Stop(t)
	}
	if got := stored(); !slices.Equal(got, want) {
		t.Errorf("the rows %v are stored, want %v", got, want)
	}
}

// The new slot is free until its creator takes it. Only that slot has the event of row 2.
func TestASecondInstanceLeavesAStartAlone(t *testing.T) {
	t.Parallel()
	s := newNumbered(t)
	first, resume := startHeld(t, inprocess.Load(t, s.Config, nil), "START_REPLICATION")
	testkit.Exec(t, s.URL, "INSERT INTO outbox VALUES (2), (3); DELETE FROM outbox WHERE id = 2")

	second := inprocess.Start(t, inprocess.Load(t, s.Config, nil))
	testkit.Eventually(t, time.Minute, func() bool { return second.Ended() || second.StandsBy() }, "the second instance stands by")
	resume()
	awaitRows(t, s, []string{"1", "2", "3"}, first, second)
}

func TestAnInstanceEndsItsOwnOrphanedHolderOfTheStartLock(t *testing.T) {
	t.Parallel()
	s := newNumbered(t)
	cfg := inprocess.Load(t, s.Config, nil)
	proxy, through := testkit.ProxyURL(t, cfg.Postgres.URL)
	cfg.Postgres.ReplicationURL = through

	// The first attempt fails on its SQL connection, and PostgreSQL does not learn that it has closed the locked one.
	sqlProxy, through := testkit.ProxyURL(t, cfg.Postgres.URL)
	cfg.Postgres.URL = through
	fail := sync.OnceFunc(func() {
		proxy.Swallow()
		proxy.Heal()
		sqlProxy.Cut()
	})
	sqlProxy.BeforeSending(func(data []byte) {
		if bytes.Contains(data, []byte(`SELECT count(*) FROM "public"."outbox"`)) {
			fail()
		}
	})

	var terminated atomic.Bool
	b := inprocess.StartWithLogHook(t, cfg, func(message string) {
		if strings.HasPrefix(message, "terminated the orphaned walsender") {
			terminated.Store(true)
		}
	})
	testkit.Eventually(t, 30*time.Second, terminated.Load, "the orphan is terminated")
	s.AwaitStored(t, 1)
	awaitRows(t, s, []string{"1"}, b)
}

// The first instance holds the slot, and has not saved the checkpoint that names it.
func TestASlowFirstStartIsNotTakenForAnotherSource(t *testing.T) {
	testkit.RealClock(t, "the time in which a holder of the slot should save its checkpoint")
	t.Parallel()
	s := newNumbered(t)
	first, resume := startHeld(t, inprocess.Load(t, s.Config, nil), `"slot":"tidegate"`)

	second := inprocess.Start(t, inprocess.Load(t, s.Config, nil))
	testkit.Eventually(t, time.Minute, func() bool { return second.Ended() || second.StandsBy() }, "the second instance stands by")
	resume()
	awaitRows(t, s, []string{"1"}, first, second)
}

// The command has seen a lost slot. Before it gets the start lock, another process removes the source, or recovers it.
func TestAnOvertakenReplayChangesNothing(t *testing.T) {
	t.Parallel()
	s := newNumbered(t)
	cfg := inprocess.Load(t, s.Config, nil)
	src, err := source.New(cfg, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}

	for slots, state := range []string{"removed", "recovered"} {
		err := relay.Replay(t.Context(), src, &oldrows.ReplayOptions{}, slotlock.None)
		if !errors.Is(err, start.ErrOvertaken) || inprocess.Slots(t, s.URL, "true") != slots {
			t.Fatalf("%s: got %v, and %d slots", state, err, inprocess.Slots(t, s.URL, "true"))
		}
		if state == "removed" {
			first := s.Start(t)
			first.WaitLog(t, time.Minute, "initial copy complete")
			env.Stop(t, first)
		}
	}
}
