package repair_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// dropSlotAfterRows publishes some rows, stops the bridge, and drops the slot after more rows.
func dropSlotAfterRows(t *testing.T, s *env.System) {
	t.Helper()
	bridge := s.Start(t)
	testkit.Exec(t, s.URL, insertTwenty)
	s.AwaitConfirmed(t, time.Minute)
	env.Stop(t, bridge)
	testkit.Exec(t, s.URL, insertTwenty)
	testkit.Eventually(t, time.Minute, func() bool {
		return testkit.Value[int](t, s.URL, "SELECT count(pg_drop_replication_slot(slot_name)::text)::int FROM pg_replication_slots WHERE NOT active") == 1
	}, "the slot is dropped")
}

func TestRecoverStatesACaveatOnceAndNoEmptyHeading(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{
		Config: strings.Replace(env.Config, "outboxes: [", "outboxes: [{table: public.second, stream: OUTBOX}, ", 1),
		Setup:  "CREATE TABLE second (LIKE outbox INCLUDING ALL)",
	})
	dropSlotAfterRows(t, s)
	out := run(t, s, 0, "recover", "--yes")
	if strings.Count(out, "already deleted from") != 1 || !strings.Contains(out, "from public.second and public.outbox,") {
		t.Errorf("the caveat is not stated once for both tables:\n%s", out)
	}

	// Beside a stopped bridge, the first step finds the missing rows.
	deleteEveryNth(t, s, 7)
	out = run(t, s, 0, "recover", "--yes")
	if !strings.Contains(out, "Steps:\nPublished") {
		t.Errorf("no step follows the heading:\n%s", out)
	}
}
