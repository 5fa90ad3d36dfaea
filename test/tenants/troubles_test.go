package tenants_test

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// backlogRows is the size of a backlog. It is more than may overtake a row: see allowance.
const backlogRows = 1500

func (h *history) has(t trouble) bool { return slices.Contains(h.begun, t) }

func (h *history) locks() []trouble {
	return slices.DeleteFunc(slices.Clone(h.begun), func(t trouble) bool { return !t.isLock() })
}

// mistake returns the mistake that has begun, or the zero value.
func (h *history) mistake() (t trouble) {
	if i := slices.IndexFunc(h.begun, trouble.isMistake); i >= 0 {
		t = h.begun[i]
	}
	return t
}

// begin causes a trouble. Unless the table is dropped, it gets rows that meet the trouble.
func (h *history) begin(t trouble) {
	h.begun = append(h.begun, t)
	switch t.kind {
	case exclusiveLock, shareLock, queuedLock:
		h.lock(t)
		return
	case backlog:
		h.insert(h.application, t.tenant, backlogRows)
		return
	case dropped:
		h.exec(h.application, "DROP TABLE "+t.table())
		return
	case widened:
		h.exec(h.application, "ALTER TABLE "+t.table()+" ADD note text")
	case rewritten:
		h.exec(h.application, "VACUUM FULL "+t.table())
	case unfit:
		h.exec(h.application, "ALTER TABLE "+t.table()+" RENAME aggregate_type TO former_type")
	case revoked:
		h.Role.Expect("permission denied")
		h.exec(h.application, "REVOKE ALL ON "+t.table()+" FROM "+h.Role.Name)
	}
	h.write(t.tenant)
}

// lock locks an outbox as a migration does. The migration first waits for a writer, so that a pending row is behind its lock.
// With queuedLock, it goes on waiting for a reader.
func (h *history) lock(t trouble) {
	writer, reader, migration := h.application, testkit.Connect(h, h.URL), testkit.Connect(h, h.URL)
	h.exec(writer, "BEGIN")
	h.insert(writer, t.tenant, 1)
	if t.kind == queuedLock {
		h.exec(reader, "BEGIN; LOCK "+t.table()+" IN ACCESS SHARE MODE")
	}

	mode := "ACCESS EXCLUSIVE"
	if t.kind == shareLock {
		mode = "SHARE"
	}
	pid, granted := migration.PgConn().PID(), make(chan struct{})
	var err error
	go func() {
		defer close(granted)
		_, err = migration.Exec(h.Context(), "BEGIN; LOCK "+t.table()+" IN "+mode+" MODE")
	}()
	h.Cleanup(func() { <-granted }) // before its connection is closed
	testkit.Eventually(h, timeout, func() bool {
		return testkit.Value[bool](h, h.URL, "SELECT count(*) > 0 FROM pg_locks WHERE pid = $1 AND NOT granted", pid)
	}, "the migration waits for its lock")
	h.exec(writer, "COMMIT")

	h.unlocks = append(h.unlocks, func() {
		h.must(reader.Close(context.Background()))
		<-granted
		h.must(err)
		h.exec(migration, "COMMIT")
	})
}

func (h *history) exec(conn *pgx.Conn, sql string) {
	h.Helper()
	_, err := conn.Exec(h.Context(), sql)
	h.must(err)
}

// cure ends all troubles as the manual advises. A bridge is restarted only if the advice says so.
func (h *history) cure() {
	h.tell("CURE")
	for _, unlock := range h.unlocks {
		unlock()
	}

	switch t := h.mistake(); t.kind {
	case revoked:
		h.Role.Grant(h, h.Config, nil)
	case unfit:
		h.exec(h.application, "ALTER TABLE "+t.table()+" RENAME former_type TO aggregate_type")
		if h.mode == env.Slot { // its parked rows need that
			h.end(stopped, true)
		}
	case dropped:
		h.Config = strings.Replace(h.Config, outboxLine(t.tenant), "", 1)
		h.end(stopped, true)
	}

	if len(h.instances) == 0 {
		h.start()
	}
}
