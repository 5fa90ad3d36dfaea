package pgsession

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// TableLock is a lock of another session that makes statements on a table wait.
type TableLock struct {
	Table string `json:"table"`
	// Text names what is locked, which may be a partition or an index of the table, and the holder.
	Text string `json:"text"`
	// BlocksReads is false if only writes wait.
	BlocksReads bool `json:"blocks_reads"`
}

// TableLocks has at most one lock for each table.
type TableLocks []TableLock

// OnReads returns the lock that keeps a table from being read, if there is one.
func (all TableLocks) OnReads(table string) (_ TableLock, locked bool) {
	if i := slices.IndexFunc(all, func(l TableLock) bool { return l.Table == table && l.BlocksReads }); i >= 0 {
		return all[i], true
	}
	return TableLock{}, false
}

// heldLock is a TableLock with its transaction.
type heldLock struct {
	TableLock

	Transaction string
}

// tableLocksSQL lists the locks that block reads of the tables $1, and with $2 also writes. A request that is not granted yet blocks them too.
// For each table, the lock that explains most comes first. The query takes no lock on any of them.
const tableLocksSQL = `
	WITH RECURSIVE other AS (
		SELECT l.pid, l.virtualtransaction, l.mode, l.granted, l.relation, coalesce(i.indrelid, l.relation) AS blocked
		FROM pg_catalog.pg_locks AS l LEFT JOIN pg_catalog.pg_index AS i ON i.indexrelid = l.relation
		WHERE l.locktype = 'relation' AND l.database = (SELECT oid FROM pg_catalog.pg_database WHERE datname = pg_catalog.current_database())
			AND (l.mode = 'AccessExclusiveLock' OR $2 AND l.mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock'))
		UNION ALL
		SELECT pid, virtualtransaction, mode, granted, relation, inhparent FROM other JOIN pg_catalog.pg_inherits ON inhrelid = blocked)
	SELECT tn.nspname || '.' || t.relname, n.nspname || '.' || c.relname || ` + byHolderSQL + `,
		other.mode = 'AccessExclusiveLock', other.virtualtransaction
	FROM other
	JOIN pg_catalog.pg_class AS t ON t.oid = other.blocked JOIN pg_catalog.pg_namespace AS tn ON tn.oid = t.relnamespace
	JOIN pg_catalog.pg_class AS c ON c.oid = other.relation JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
	LEFT JOIN pg_catalog.pg_stat_activity AS holder ON holder.pid = other.pid
	WHERE tn.nspname || '.' || t.relname = ANY ($1::text[])
	ORDER BY 1, 3 DESC, other.granted DESC, c.oid = t.oid DESC, other.pid, c.oid`

// LastingLocks returns the locks that block reads of some tables, and with writes also those that block only writes. A lock counts if its
// transaction keeps it for all of wait. So any number of locked tables costs one wait, and none costs one round trip.
func LastingLocks(ctx context.Context, conn *pgx.Conn, tables []string, writes bool, wait time.Duration) (TableLocks, error) {
	const lookEvery = 250 * time.Millisecond
	end := time.Now().Add(wait)

	held, err := readTableLocks(ctx, conn, tables, writes)
	for err == nil && len(held) > 0 && time.Now().Before(end) {
		if err := retry.Sleep(ctx, min(lookEvery, time.Until(end))); err != nil {
			return nil, err
		}

		before := map[[2]string]bool{}
		for _, l := range held {
			before[[2]string{l.Table, l.Transaction}] = true
		}
		held, err = readTableLocks(ctx, conn, tables, writes)
		held = slices.DeleteFunc(held, func(l heldLock) bool { return !before[[2]string{l.Table, l.Transaction}] })
	}

	var lasting TableLocks
	for _, l := range slices.CompactFunc(held, func(a, b heldLock) bool { return a.Table == b.Table }) {
		lasting = append(lasting, l.TableLock)
	}
	return lasting, err
}

func readTableLocks(ctx context.Context, conn *pgx.Conn, tables []string, writes bool) ([]heldLock, error) {
	rows, _ := conn.Query(ctx, tableLocksSQL, tables, writes) // CollectRows returns its error
	held, err := pgx.CollectRows(rows, pgx.RowToStructByPos[heldLock])
	if err != nil {
		return nil, fmt.Errorf("read the locks of tables: %w", err)
	}
	return held, nil
}
