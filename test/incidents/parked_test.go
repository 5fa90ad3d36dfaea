package incidents_test

import (
	"strings"
	"syscall"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/mirror"
)

const smallRows = "publish: {max_row: 64KiB}\n"

func awaitParked(t *testing.T, s *env.System, want int) {
	t.Helper()
	testkit.Eventually(t, timeout, func() bool {
		n := 0
		for _, r := range env.Parked(t, s.Admin, env.Source) {
			if r.State.Unresolved() {
				n++
			}
		}
		return n == want
	}, "%d rows are parked", want)
}

// The retry of a change that was too large reads the table, which is ahead of the slot.
func TestRowThatARetryReadInALostHistoryIsCopiedAgain(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := env.New(t, env.Options{Config: env.Config + piersConfig + smallRows, Setup: makePiers})
	bridge := s.Start(t)
	bridge.WaitLog(t, timeout, "initial copy complete")
	bridge.WaitLog(t, timeout, "existing rows copied")
	testkit.Exec(t, s.URL, "INSERT INTO piers VALUES (1, repeat('x', 100000))")
	awaitParked(t, s, 1)
	env.Stop(t, bridge)
	s.PG.Backup(t)

	s.Config = strings.Replace(s.Config, smallRows, "", 1)
	bridge = s.Start(t)
	walsender := testkit.Value[int](t, s.URL, "SELECT active_pid FROM pg_replication_slots")
	if err := syscall.Kill(walsender, syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	testkit.Exec(t, s.URL, "UPDATE piers SET name = 'lost'")
	env.RequestParked(t, s.Admin, env.Source, parking.Retry, func(*parking.Row) bool { return true })
	awaitPiers(t, s)
	bridge.Kill(t)
	_ = syscall.Kill(walsender, syscall.SIGCONT)

	s.PG.FailOver(t)
	s.Start(t)
	awaitPiers(t, s)
}

// A copied row has no position that would show its history. Here it waits behind a change that accept discards.
func TestCopiedRowThatWasParkedInALostHistoryIsNotPublished(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := env.New(t, env.Options{Config: env.Config + piersConfig + smallRows, Setup: makePiers +
		"CREATE EXTENSION IF NOT EXISTS postgis; ALTER TABLE piers ADD geom geometry(Point, 4326), REPLICA IDENTITY FULL"})
	bridge := s.Start(t)
	bridge.WaitLog(t, timeout, "initial copy complete")
	bridge.WaitLog(t, timeout, "existing rows copied")
	env.Stop(t, bridge)
	s.PG.Backup(t)
	bridge = s.Start(t)
	testkit.Exec(t, s.URL, "INSERT INTO piers VALUES (1, repeat('x', 100000), 'POINT(1 1)'); DELETE FROM piers;"+
		"INSERT INTO piers VALUES (1, 'lost', 'POINT(1 1)')")
	s.Program.Start(t, testkit.Call{Args: []string{"snapshot", "public.piers", "--bbox", "0,0,2,2"}, Config: s.Config})
	awaitParked(t, s, 4)
	env.Stop(t, bridge)

	s.PG.FailOver(t)
	if accept := s.Program.Start(t, testkit.Call{Args: []string{"accept", "--yes"}, Config: s.Config}); accept.Wait(t, timeout) != 0 {
		t.Fatal(accept.Log())
	}
	s.Start(t)
	awaitCopies(t, s, 2)
	if got := mirror.History(mirror.NewStream(s.JS, env.Stream).Of(t, "public.piers"), "1"); strings.Contains(got, "existing") {
		t.Errorf("a row that the table does not have was published:%s", got)
	}
}
