package repair_test

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestRecoverNeedsOnlyTheConnectionsOfABridge(t *testing.T) {
	t.Run("slot", func(t *testing.T) {
		t.Parallel()
		s := env.New(t, env.Options{})
		dropSlotAfterRows(t, s)
		alterRole(t, s, "CONNECTION LIMIT 4")
		recoverWithinAMinute(t, s, 0)
		wantEachRowOnce(t, s)
	})
	t.Run("mark", func(t *testing.T) {
		t.Parallel()
		s := env.New(t, env.Options{Mode: env.Mark})
		bridge := s.Start(t)
		testkit.Exec(t, s.URL, insertTwenty)
		s.AwaitConfirmed(t, time.Minute)
		env.Stop(t, bridge)
		deleteEveryNth(t, s, 7)
		alterRole(t, s, "CONNECTION LIMIT 3")
		recoverWithinAMinute(t, s, 0)
		wantEachRowOnce(t, s)
	})
}

func TestRecoverSaysHowToGetTheConnectionsThatItLacks(t *testing.T) {
	for name, limit := range map[string]string{
		"plan":     "format('ALTER ROLE %I CONNECTION LIMIT 1', current_user)",
		"replay":   "format('ALTER ROLE %I CONNECTION LIMIT 2', current_user)",
		"database": "format('ALTER DATABASE %I CONNECTION LIMIT 2', current_database())",
	} {
		t.Run(name, func(t *testing.T) {
			if name == "database" {
				testkit.Long(t)
			}
			t.Parallel()
			s := env.New(t, env.Options{})
			dropSlotAfterRows(t, s)
			testkit.Exec(t, s.URL, testkit.Value[string](t, s.Role.URL, "SELECT "+limit))
			out := recoverWithinAMinute(t, s, 5)
			cure := regexp.MustCompile(`ALTER \w+ \S+ CONNECTION LIMIT \d+`).FindString(out)
			if cure == "" || !strings.Contains(out, "needs up to 5 connections") {
				t.Fatalf("the number or the cure is missing:\n%s", out)
			}
			testkit.Exec(t, s.URL, cure)
			recoverWithinAMinute(t, s, 0)
			wantEachRowOnce(t, s)
		})
	}
}

func TestRecoverEndsIfAPoolerHasTooFewConnections(t *testing.T) {
	testkit.Long(t)
	for name, settings := range map[string][]string{
		"clients":      {"max_client_conn = 1"}, // two may be enough, if the command happens to need no more at the same moment
		"transactions": {"default_pool_size = 1"},
		"sessions":     {"default_pool_size = 2", "pool_mode = session"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{})
			dropSlotAfterRows(t, s)
			s.Env = map[string]string{
				"TIDEGATE_POSTGRES_URL":             testkit.PgBouncer(t, s.Role.URL, settings...),
				"TIDEGATE_POSTGRES_REPLICATION_URL": s.Role.URL,
			}
			if out := recoverWithinAMinute(t, s, 5); !strings.Contains(out, "needs up to 5 connections") || !strings.Contains(out, "pooler") {
				t.Fatalf("the number or the pooler is not named:\n%s", out)
			}
			s.Env["TIDEGATE_POSTGRES_URL"] = testkit.PgBouncer(t, s.Role.URL, append(settings, "default_pool_size = 5", "max_client_conn = 5")...)
			recoverWithinAMinute(t, s, 0)
			wantEachRowOnce(t, s)
		})
	}
}

func recoverWithinAMinute(t *testing.T, s *env.System, want int) string {
	t.Helper()
	code, out := s.Program.Run(t, time.Minute, testkit.Call{Args: []string{"recover", "--yes"}, Config: s.Config, Env: s.Env})
	if code != want {
		t.Fatalf("recover exited with code %d, want %d:\n%s", code, want, out)
	}
	return out
}
