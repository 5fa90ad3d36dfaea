package drift

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/slot"
)

// PostgreSQL lets a waiting commit return as soon as a walsender that matches synchronous_standby_names reports its LSN. Patroni sets that
// to "*" when it loses its replica. So the bridge confirms an LSN only after it has seen that its name does not match, and that no earlier
// commit still waits: the next status update would release that commit if the setting changed.

// heldCheck is a check without drift whose LSN may not be confirmed yet.
type heldCheck struct {
	catalog *slot.Catalog
	horizon history.Horizon
	began   time.Time
	// waiting holds the commits that waited for a standby. They are named by process and time, because COMMIT PREPARED shows no id.
	waiting []string
}

// readWaiting returns the transactions whose commits wait for a synchronous standby, as far as the role may see them. If the bridge would
// count as such a standby, the error is a *slot.RefusedError.
func (m *Monitor) readWaiting(ctx context.Context, sql *pgx.Conn, now *slot.Catalog) (waiting []string, err error) {
	if now.SynchronousNames == "" {
		return nil, nil
	}
	const query = `SELECT names, ARRAY(SELECT concat(pid, ' ', xact_start, ' ', query_start) FROM pg_stat_activity WHERE names <> '' AND wait_event = 'SyncRep')
		FROM current_setting('synchronous_standby_names') AS names`
	srv := slot.Server{WALLevel: "logical"}
	if err := sql.QueryRow(ctx, query).Scan(&srv.SynchronousNames, &waiting); err != nil {
		return nil, fmt.Errorf("read synchronous_standby_names: %w", err)
	}
	return waiting, srv.Check(m.source.Slot)
}

// verifyReplicated verifies a check, or else the earlier one that was held, if no commit before it still waits. nil does not mean that a
// check was verified: SafeLSN shows that. The held check is not replaced while one of its commits waits. Otherwise a server on which some
// commit always waits would never pass a check.
func (m *Monitor) verifyReplicated(now *heldCheck) error {
	passed := m.held
	switch {
	case len(now.waiting) == 0:
		passed = now
		m.held = nil
	case passed == nil:
		m.held = now
		return nil
	case slices.ContainsFunc(passed.waiting, func(commit string) bool { return slices.Contains(now.waiting, commit) }):
		return nil
	default:
		m.held = now
	}
	return m.verify(passed.catalog, passed.horizon, passed.began)
}
