package incidents_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// A snapshot of the disk keeps slot and timeline. Once the new WAL is longer than the lost one, a start finds nothing wrong.
func TestRestoreThatTheWALHasOutgrownStopsTheBridgeUntilItIsRecovered(t *testing.T) {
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
	for range 2 { // a supervisor starts it again
		bridge = s.Launch(t)
		if code := bridge.Wait(t, timeout); code != exitcode.Drift || !strings.Contains(bridge.Log(), "PostgreSQL was probably restored") {
			t.Fatalf("the bridge ends with %d:\n%s", code, bridge.Log())
		}
	}
	if missing := s.Compare(t).Missing; missing != 3 || !s.HasOpenGap(t) {
		t.Errorf("%d of 3 new rows are not published, and a gap is open: %v", missing, s.HasOpenGap(t))
	}

	recovery := s.Program.Start(t, testkit.Call{Args: []string{"recover", "--yes"}, Config: s.Config})
	if code := recovery.Wait(t, timeout); code != 0 || s.Compare(t).Missing > 0 {
		t.Fatalf("recover ends with %d, or rows are missing:\n%s", code, recovery.Log())
	}
	bridge = s.Start(t)
	write()
	testkit.Eventually(t, timeout, func() bool { return s.Compare(t).Missing == 0 }, "a new row is stored")
	env.Stop(t, bridge)
}
