package owner_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// docs/running.md says to keep source.name.
func TestEveryCommandRecognizesARenamedDatabase(t *testing.T) {
	t.Parallel()
	for _, slot := range []string{"free", "lost"} {
		t.Run(slot, func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{Postgres: []testkit.PGOption{testkit.Conf("max_slot_wal_keep_size", "16MB")}})
			bridge := s.Start(t)
			bridge.WaitLog(t, time.Minute, "initial copy complete")
			env.Stop(t, bridge)
			former, url := s.PG.Rename(t, s.URL)
			s.URL, s.Config = url, strings.Replace(s.Config, "/"+former, "/"+former+"_renamed", 1)
			testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', '1', 'made')")
			commands := [][]string{{"doctor"}, {"recover"}, {"recover", "--yes"}}
			if slot == "lost" {
				s.LoseSlot(t)
				commands = [][]string{{"replay", "--missing"}, {"recover"}}
			}
			for _, args := range commands {
				if code, out := s.Program.Run(t, time.Minute, testkit.Call{Args: args, Config: s.Config}); code != 0 || strings.Contains(out, "another database") {
					t.Errorf("tidegate %v exits with %d:\n%s", args, code, out)
				}
			}
			if stored, _ := s.Stored(); stored != 1 {
				t.Errorf("%d messages are stored, want 1", stored)
			}
		})
	}
}
