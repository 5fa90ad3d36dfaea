package maintain_test

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// TestExistingOutboxCanBeReplacedAsDocumented follows docs/maintenance.md, "An existing table".
func TestExistingOutboxCanBeReplacedAsDocumented(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	s := newScene(t, env.Options{})
	bridge := s.Start(t)
	testkit.Exec(t, s.URL, insertOld, 100)
	s.AwaitConfirmed(t, time.Minute)
	env.Stop(t, bridge)

	testkit.Exec(t, s.URL, `ALTER TABLE public.outbox RENAME TO outbox_old;
		ALTER PUBLICATION tidegate DROP TABLE public.outbox_old;
		DELETE FROM tidegate.schema_version WHERE version_id = 1`)
	if code, out := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"migrate", "up", "--partition", "daily", "--url", s.URL}}); code != 0 {
		t.Fatalf("migrate up exits with %d:\n%s", code, out)
	}
	s.Role.Grant(t, s.Config, nil)
	if code, out := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"accept", "--yes"}, Config: s.Config}); code != 0 {
		t.Fatalf("accept --yes exits with %d:\n%s", code, out)
	}
	s.Start(t)
	testkit.Exec(t, s.URL, "INSERT INTO outbox (aggregate_type, aggregate_id, event_type) SELECT 'new', g, 'made' FROM generate_series(1, 50) g")
	testkit.Eventually(t, time.Minute, func() bool { n, ok := s.Stored(); return ok && n == 150 }, "events of the old and the new table are stored")
}
