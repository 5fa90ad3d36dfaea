package outboxsql

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// Locked returns those of some tables on which another session holds or awaits a lock that keeps a poller from marking rows. A lock on a
// partition counts. The value is true if the lock keeps readers out too. It waits for no lock itself.
//
// A table that is not listed may still make a statement wait: for a row, for a table that a trigger uses, or for a lock that was taken since.
func Locked(ctx context.Context, q Querier, tables []string) (map[string]bool, error) {
	const query = `WITH RECURSIVE locked (id, mode) AS (
		SELECT relation, mode FROM pg_locks WHERE database = (SELECT oid FROM pg_database WHERE datname = current_database())
			AND locktype = 'relation' AND mode IN ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')
		UNION SELECT inhparent, mode FROM locked JOIN pg_inherits ON inhrelid = id)
		SELECT name, bool_or(mode = 'AccessExclusiveLock') FROM locked JOIN pg_class c ON c.oid = id JOIN pg_namespace n ON n.oid = c.relnamespace,
			concat(n.nspname, '.', c.relname) AS name WHERE name = ANY ($1::text[]) GROUP BY name`
	var (
		name       string
		unreadable bool
	)
	locked := map[string]bool{}
	rows, _ := q.Query(ctx, query, tables) // ForEachRow returns its error
	_, err := pgx.ForEachRow(rows, []any{&name, &unreadable}, func() error {
		locked[name] = unreadable
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("look for locked outboxes: %w", err)
	}
	return locked, nil
}
