package unattended_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestStatusWarnsOfWALThatOthersRetain(t *testing.T) {
	t.Parallel()
	for _, mode := range []env.Mode{env.Slot, env.Mark} {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{Mode: mode, Postgres: []testkit.PGOption{testkit.Conf("archive_mode", "on"), testkit.Conf("archive_command", "false")}})
			s.Config += "\nmonitor: {interval: 1s, wal_limit: 32MiB}\n"
			testkit.Exec(t, s.URL, "SELECT pg_create_physical_replication_slot('forgotten', true)")
			testkit.Exec(t, s.URL, "SELECT pg_logical_emit_message(true, 'other', repeat('x', 32 << 20))")

			bridge := s.Start(t)
			call := testkit.Call{Args: []string{"status", "--bridge", strings.TrimPrefix(bridge.URL(""), "http://")}, Config: s.Config}
			warns := func() bool {
				code, out := s.Program.Run(t, time.Minute, call)
				return code == 0 && strings.Contains(out, "Slot forgotten retains") && strings.Contains(out, "archiver") && !strings.Contains(out, " left")
			}
			testkit.Eventually(t, time.Minute, warns, "status warns beside a bridge")
			env.Stop(t, bridge)
			testkit.Eventually(t, time.Minute, warns, "status warns without one")
		})
	}
}
