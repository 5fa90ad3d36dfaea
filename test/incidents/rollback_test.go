package incidents_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// A snapshot of the disk keeps slot and timeline. Once the new WAL is longer than the lost one, a start finds nothing wrong.
func TestRestoreThatTheWALHasOutgrownIsReported(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const insert = "INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) VALUES ('order', '1', 'e', '{}')"
	s := env.New(t, env.Options{})
	bridge := s.Start(t)
	bridge.WaitLog(t, timeout, "initial copy complete")
	env.Stop(t, bridge)
	s.PG.Backup(t)
	write := func() {
		testkit.Exec(t, s.URL, insert)
		testkit.Exec(t, s.URL, "SELECT pg_switch_wal()")
	}
	write()
	write()
	bridge = s.Start(t)
	testkit.Eventually(t, timeout, func() bool { return s.Compare(t).Missing == 0 }, "the rows are stored")
	env.Stop(t, bridge)
	stopped := time.Now()

	s.PG.Restore(t)
	testkit.Eventually(t, timeout, func() bool { return time.Since(stopped) > time.Second }, "the allowance for clocks has passed")
	for range 3 {
		write()
	}
	bridge = s.Start(t)
	s.AwaitConfirmed(t, timeout)
	if s.Compare(t).Missing == 0 {
		t.Fatal("no row has a position of the lost history")
	}
	testkit.Eventually(t, 20*time.Second, func() bool {
		_, text := bridge.Get(t, "/status")
		return strings.Contains(text, "PostgreSQL was probably restored")
	}, "the bridge reports the restore")
	env.Stop(t, bridge)
	s.Start(t).WaitLog(t, timeout, "a gap is open")
	repair := s.Program.Start(t, testkit.Call{Args: []string{"verify", "--repair"}, Config: s.Config})
	repair.Wait(t, timeout)
	if missing := s.Compare(t).Missing; missing > 0 {
		t.Errorf("%d rows are missing after the repair:\n%s", missing, repair.Log())
	}
}
