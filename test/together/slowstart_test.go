package together_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// A lock on the outbox stands for a long scan: the server shows the count of the first start as active all the time.
func TestASlowFirstStartKeepsTheLock(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for name, pooler := range map[string][]string{
		"direct":          nil,
		"pooled":          {"default_pool_size = 10"},
		"pooled and full": {"max_db_connections = 1"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{})
			if pooler != nil {
				s.Env = map[string]string{"TIDEGATE_POSTGRES_URL": testkit.PgBouncer(t, s.Role.URL, pooler...), "TIDEGATE_POSTGRES_REPLICATION_URL": s.Role.URL}
			}
			blocker := testkit.Connect(t, s.URL)
			run := func(sql string) {
				if _, err := blocker.Exec(t.Context(), sql); err != nil {
					t.Fatal(err)
				}
			}
			holder := func() int {
				return testkit.Value[int](t, s.URL, "SELECT coalesce(("+slotlock.HolderPIDs+"), 0)", "tidegate")
			}

			run("BEGIN; LOCK outbox")
			bridge := s.Launch(t)
			testkit.Eventually(t, time.Minute, func() bool { return holder() != 0 }, "the start has the lock")
			first := holder()
			run("SELECT pg_sleep(100)")

			if now := holder(); now != first || strings.Contains(bridge.Log(), "session failed") {
				t.Errorf("the lock is with pid %d, want %d", now, first)
			}
			want := "the start is waiting for a lock: public.outbox"
			if name == "pooled and full" { // no connection is left to ask the server
				want = "whether PostgreSQL is working on it is unknown"
			}
			if _, readiness := bridge.Get(t, "/readyz"); !strings.Contains(readiness, want) {
				t.Errorf("/readyz answers %s, want %q", readiness, want)
			}
			run("COMMIT")
			bridge.WaitLog(t, time.Minute, "created the slot")
		})
	}
}
