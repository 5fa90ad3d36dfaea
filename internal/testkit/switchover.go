package testkit

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"
)

// SwitchOver promotes a standby that has received everything, and starts pg again as its standby. It first copies the logical slots to
// the standby, as Patroni does, unless PostgreSQL synchronizes them.
func (pg *PG) SwitchOver(t testing.TB, standby *PG) {
	t.Helper()
	Eventually(t, time.Minute, func() bool {
		return Value[bool](t, pg.URL("postgres"), "SELECT EXISTS (SELECT FROM pg_stat_replication WHERE state = 'streaming' AND application_name !~ '^tidegate')")
	}, "the standby streams")
	copied := Value[[]string](t, pg.URL("postgres"), "SELECT ARRAY(SELECT slot_name::text FROM pg_replication_slots WHERE slot_type = 'logical')")
	if pg.SyncsSlots(t) {
		for _, name := range copied {
			pg.AwaitSlot(t, standby, name)
		}
		copied = nil
	}
	pg.Stop(t, Fast)
	for _, name := range copied {
		standby.Stop(t, Fast)
		from, to := filepath.Join(pg.DataDir(), "pg_replslot", name), filepath.Join(standby.DataDir(), "pg_replslot")
		if out, err := exec.CommandContext(t.Context(), "cp", "-Rp", from, to).CombinedOutput(); err != nil {
			t.Fatalf("copy slot %s: %v: %s", name, err, out)
		}
		standby.Start(t)
	}
	standby.Promote(t)
	if err := os.WriteFile(filepath.Join(pg.DataDir(), "standby.signal"), nil, 0o644); err != nil { //nolint:gosec // the server may have another user
		t.Fatal(err)
	}
	pg.Set(t, "primary_conninfo", fmt.Sprintf("host=127.0.0.1 port=%d user=postgres", standby.Port()))
	pg.Start(t)
}
