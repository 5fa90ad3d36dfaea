package repair_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestAPolledOutboxIsComparedOnAStandbyButNotRepaired(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Mode: env.Mark})
	s.Start(t)
	testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) VALUES ('order', '1', 'e')")
	s.AwaitAll(t, time.Minute)
	standby := s.PG.Standby(t)
	config := strings.Replace(s.Config, fmt.Sprint(":", s.PG.Port()), fmt.Sprint(":", standby.Port()), 1)

	for command, want := range map[string]int{"verify": exitcode.OK, "verify --since 1h": exitcode.OK, "verify --repair": exitcode.Postgres} {
		code, out := s.Program.Run(t, time.Minute, testkit.Call{Args: strings.Fields(command), Config: config})
		if code != want || !strings.Contains(out, "is a standby") {
			t.Errorf("%s has ended with %d, want %d and the cause:\n%s", command, code, want, out)
		}
	}
}
