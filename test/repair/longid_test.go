package repair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestAParkedRowWithAVeryLongIDIsNotMissing(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Mode: env.Slot})
	testkit.Exec(t, s.URL, "ALTER TABLE outbox ALTER id DROP DEFAULT, ALTER id TYPE text")
	bridge := s.Start(t)
	bridge.WaitReady(t, time.Minute)
	testkit.Exec(t, s.URL, `INSERT INTO outbox (id, aggregate_type, aggregate_id, event_type, payload) VALUES (repeat('x', 70000), 'boat', '1', 'Moved', '{}')`)
	testkit.Eventually(t, time.Minute, func() bool { return bridge.Metric(t, "tidegate_parked_rows") == 1 }, "the row is parked")

	testkit.Eventually(t, time.Minute, func() bool {
		code, out := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"verify", "--all", "--json"}, Config: s.Config})
		if strings.Contains(out, `"missing": 1`) {
			t.Fatalf("verify ends with %d:\n%.2000s", code, out)
		}
		return strings.Contains(out, `"parked": 1`)
	}, "verify counts the row as parked")
}
