package repair_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestSlotIsCreatedAfterItsSnapshotWasTooLarge(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		config string
		args   []string
		lost   bool
	}{
		"first start": {"slot: {snapshot: publish}", []string{"run"}, false},
		"on_lost":     {"slot: {on_lost: replay}", []string{"run"}, true},
		"recover":     {"", []string{"recover", "--yes"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := env.New(t, env.Options{
				Config:   env.Config + c.config,
				Postgres: []testkit.PGOption{testkit.Conf("max_slot_wal_keep_size", "1MB")},
				Setup:    "CREATE TABLE imported (n int)",
			})
			if c.lost {
				finishFirstStart(t, s)
				s.LoseSlot(t)
			}
			testkit.Exec(t, s.URL, someRows, 5)

			// PostgreSQL waits twice for open transactions. One that begins during the second wait is in the snapshot,
			// if a later one has committed.
			first := beginImport(t, s, 1)
			p := s.Program.Start(t, testkit.Call{Args: c.args, Config: s.Config})
			awaitBlocking(t, s, p, first)
			second := beginImport(t, s, 1)
			first.Close(t.Context())
			awaitBlocking(t, s, p, second)
			large := beginImport(t, s, 2000)
			testkit.Exec(t, s.URL, "INSERT INTO imported VALUES (0)")
			second.Close(t.Context())

			p.WaitLog(t, time.Minute, "many savepoints")
			p.WaitLog(t, time.Minute, fmt.Sprintf("pid %d ", large.PgConn().PID()))
			large.Close(t.Context())
			s.AwaitAll(t, time.Minute)
		})
	}
}

// beginImport returns a connection whose open transaction has written in a number of savepoints.
func beginImport(t *testing.T, s *env.System, savepoints int) *pgx.Conn {
	t.Helper()
	const sql = "BEGIN; DO $$ BEGIN FOR n IN 1..%d LOOP BEGIN INSERT INTO imported VALUES (n); EXCEPTION WHEN unique_violation THEN END; END LOOP; END $$"
	conn := testkit.Connect(t, s.URL)
	if _, err := conn.Exec(t.Context(), fmt.Sprintf(sql, savepoints)); err != nil {
		t.Fatal(err)
	}
	return conn
}

// awaitBlocking waits until the creation of a slot waits for the transaction of conn.
func awaitBlocking(t *testing.T, s *env.System, p *testkit.Process, conn *pgx.Conn) {
	t.Helper()
	const query = "SELECT EXISTS (SELECT FROM pg_replication_slots WHERE $1 = ANY (pg_blocking_pids(active_pid)))"
	testkit.Eventually(t, time.Minute, func() bool {
		if !p.Running() {
			t.Fatalf("the command has ended:\n%s", p.Log())
		}
		return testkit.Value[bool](t, s.URL, query, int32(conn.PgConn().PID()))
	}, "the slot waits for the transaction")
}
