package repair_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/leastprivilege"
)

const insertTwenty = `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, payload) SELECT 'order', n % 5, 'made', '{}' FROM generate_series(1, 20) n`

// alterRole changes the bridge's role.
func alterRole(t *testing.T, s *env.System, change string) {
	t.Helper()
	testkit.Exec(t, s.URL, "ALTER ROLE "+s.Role.Name+" "+change)
}

// useConfig replaces the configuration, and grants what it needs.
func useConfig(t *testing.T, s *env.System, mode env.Mode, config string) {
	t.Helper()
	s.Mode, s.Config = mode, config
	s.Role.Grant(t, config, nil)
	leastprivilege.Permit(t, config, nil, s.NATS)
}

// afterRefusedSlot returns a system whose first start has found no free slot. One is free now, and rows were written since.
func afterRefusedSlot(t *testing.T) *env.System {
	t.Helper()
	s := env.New(t, env.Options{})
	testkit.Exec(t, s.URL, "SELECT pg_create_physical_replication_slot('other' || n) FROM generate_series(1, current_setting('max_replication_slots')::int) n")
	run(t, s, 5, "run")
	testkit.Exec(t, s.URL, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots")
	testkit.Exec(t, s.URL, insertTwenty)
	return s
}

func wantAllPublished(t *testing.T, s *env.System) {
	t.Helper()
	s.Start(t)
	s.AwaitAll(t, time.Minute)
	wantEachRowOnce(t, s)
}

func TestRefusedStartIsNoHistoryToCommands(t *testing.T) {
	t.Parallel()
	s := afterRefusedSlot(t)
	for command, want := range map[string]string{
		"status":        "has not been started yet",
		"recover":       "nothing to recover",
		"replay":        "never started",
		"doctor --json": "tidegate run creates slot",
	} {
		if _, out := s.Program.Run(t, commandTimeout, testkit.Call{Args: strings.Fields(command), Config: s.Config}); !strings.Contains(out, want) {
			t.Errorf("%s does not say %q:\n%s", command, want, out)
		}
	}
	wantAllPublished(t, s)
}

func TestRefusedStartBlocksPollingOnlyWhileItsSlotExists(t *testing.T) {
	t.Parallel()
	s := afterRefusedSlot(t)
	testkit.Exec(t, s.URL, "SELECT pg_create_logical_replication_slot('tidegate', 'pgoutput')")
	useConfig(t, s, env.Mark, env.Mark.Configure(s.Config))

	out := run(t, s, 2, "run")
	drop := regexp.MustCompile(`SELECT pg_drop[^;]+`).FindString(out)
	if drop == "" {
		t.Fatalf("the refusal does not say how to drop the slot:\n%s", out)
	}
	testkit.Exec(t, s.URL, drop)
	wantAllPublished(t, s)
}

func TestRefusedStartGivesAPolledSourceNoSlotToRemove(t *testing.T) {
	t.Parallel()
	s := afterRefusedSlot(t)
	useConfig(t, s, env.Mark, env.Mark.Configure(s.Config))
	env.Stop(t, s.Start(t))
	testkit.Exec(t, s.URL, "SELECT pg_create_logical_replication_slot('tidegate', 'pgoutput')")

	s.Env = map[string]string{"TIDEGATE_POSTGRES_URL": s.URL, "TIDEGATE_NATS_URL": s.Admin}
	out := run(t, s, 0, "remove", "--yes", env.Source, "--force")
	if !testkit.Value[bool](t, s.URL, "SELECT EXISTS (SELECT FROM pg_replication_slots)") {
		t.Errorf("the slot of another reader is dropped:\n%s", out)
	}
}

func TestRefusedStartOfPollingDoesNotBlockASlot(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Config: env.Config + "slot: {snapshot: publish}\n"})
	withSlot := s.Config
	useConfig(t, s, env.Mark, env.Mark.Configure(withSlot))
	testkit.Exec(t, s.URL, insertTwenty)
	alterRole(t, s, "CONNECTION LIMIT 2")
	poller := s.Launch(t)
	testkit.Eventually(t, time.Minute, func() bool { return strings.Count(poller.Log(), "session failed") >= 4 }, "polling is refused several times")
	env.Stop(t, poller)

	alterRole(t, s, "CONNECTION LIMIT -1")
	useConfig(t, s, env.Slot, withSlot)
	wantAllPublished(t, s)
}

func TestStatusNamesTheGrantThatPollingLacks(t *testing.T) {
	t.Parallel()
	s := env.New(t, env.Options{Mode: env.Mark})
	testkit.Exec(t, s.URL, "REVOKE ALL ON outbox FROM "+s.Role.Name)
	if out := run(t, s, 5, "status"); !strings.Contains(out, "Next: as postgres, run: GRANT") {
		t.Errorf("the next step is not the grant:\n%s", out)
	}
}
