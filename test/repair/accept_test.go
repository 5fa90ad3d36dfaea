package repair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// withoutKeptRows returns a system whose outbox keeps no published rows. Its bridge has published some, and is stopped.
func withoutKeptRows(t *testing.T, mode env.Mode) *env.System {
	t.Helper()
	s := env.New(t, env.Options{Mode: mode})
	if mode == env.Slot {
		s.Config = strings.Replace(s.Config, "stream: OUTBOX}", "stream: OUTBOX, rows: deleted}", 1)
	}
	finishFirstStart(t, s)
	return s
}

// finishFirstStart lets a bridge publish three rows, and stops it.
func finishFirstStart(t *testing.T, s *env.System) {
	t.Helper()
	bridge := s.Start(t)
	testkit.Exec(t, s.URL, someRows, 3)
	s.AwaitConfirmed(t, time.Minute)
	env.Stop(t, bridge)
}

func TestAcceptAdvisesNoRepairWithoutKeptRows(t *testing.T) {
	t.Parallel()
	for _, mode := range []env.Mode{env.Slot, env.Delete} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := withoutKeptRows(t, mode)
			if err := s.JS.DeleteStream(t.Context(), env.Stream); err != nil {
				t.Fatal(err)
			}
			out := run(t, s, 3, "accept") + run(t, s, 0, "accept", "--yes")
			wantText(t, out, "Next: tidegate accept --yes", "cannot be published again", "Next: start the bridge")
			if strings.Contains(out, "tidegate recover") || strings.Contains(out, "--repair") {
				t.Errorf("accept advises a repair that can find nothing:\n%s", out)
			}
			s.Start(t)
			testkit.Exec(t, s.URL, someRows, 1)
			s.AwaitConfirmed(t, time.Minute)
		})
	}
}

func TestAcceptAdvisesANewSlotWithoutKeptRows(t *testing.T) {
	t.Parallel()
	s := withoutKeptRows(t, env.Slot)
	if err := s.JS.DeleteStream(t.Context(), env.Stream); err != nil {
		t.Fatal(err)
	}
	dropFreeSlot(t, s)
	wantText(t, run(t, s, 0, "accept", "--yes"), "Next: tidegate recover --yes creates the slot again")
	run(t, s, 0, "recover", "--yes")
	s.Start(t)
	testkit.Exec(t, s.URL, someRows, 1)
	s.AwaitConfirmed(t, time.Minute)
}

func TestAcceptAdvisesToCloseTheGapWithoutKeptRows(t *testing.T) {
	t.Parallel()
	s := withoutKeptRows(t, env.Slot)
	testkit.Exec(t, s.URL, "ALTER PUBLICATION tidegate SET (publish = 'update')")
	testkit.Exec(t, s.URL, "ALTER PUBLICATION tidegate SET (publish = 'insert')")
	wantText(t, run(t, s, 0, "accept", "--yes"), "Next: tidegate recover --yes closes the gap")
	run(t, s, 0, "recover", "--yes")
	s.Start(t)
	wantText(t, run(t, s, 0, "recover"), "No incident")
}

func TestRecoverClosesTheGapOfASlotReplacedByHand(t *testing.T) {
	t.Parallel()
	s := withoutKeptRows(t, env.Slot)
	testkit.Exec(t, s.URL, someRows, 3)
	dropFreeSlot(t, s)
	testkit.Exec(t, s.URL, "SELECT pg_create_logical_replication_slot('tidegate', 'pgoutput')")

	wantText(t, run(t, s, 0, "accept", "--yes"), "Next: tidegate recover --yes closes the gap")
	s.Start(t)
	run(t, s, 0, "recover", "--yes")
	wantText(t, run(t, s, 0, "recover"), "No incident")
}

// dropFreeSlot drops the slot once its reader has ended.
func dropFreeSlot(t *testing.T, s *env.System) {
	t.Helper()
	testkit.Eventually(t, time.Minute, func() bool {
		return testkit.Value[bool](t, s.URL, "SELECT NOT active FROM pg_replication_slots")
	}, "the slot is free")
	testkit.Exec(t, s.URL, "SELECT pg_drop_replication_slot('tidegate')")
}
