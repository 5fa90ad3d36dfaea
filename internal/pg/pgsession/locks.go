package pgsession

import (
	"context"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
)

// IsLockTimeout reports whether a statement has stopped waiting for a lock.
func IsLockTimeout(err error) bool { return pgerr.Is(err, pgerr.LockNotAvailable) }

// UnlockAdvice says what to do about a lock timeout.
const UnlockAdvice = "let the session that holds the lock finish, or end it with SELECT pg_terminate_backend(pid)"

// lockSQL describes the lock that process $1 waits for, and takes no lock on any table. Behind a pooler, only the application's name
// shows which process that is, without the address that PgBouncer may append. A session that only queues for the lock is named if no holder blocks the process directly.
// Every role may read pg_locks. The state and the age of another role's session need pg_monitor.
const lockSQL = `
	SELECT coalesce(n.nspname || '.' || c.relname, 'a ' || wanted.locktype) || ` + byHolderSQL + `
	FROM pg_catalog.pg_locks AS wanted
	JOIN pg_catalog.pg_stat_activity AS own ON own.pid = wanted.pid
	JOIN pg_catalog.pg_locks AS other ON other.locktype = wanted.locktype AND other.pid IS DISTINCT FROM wanted.pid
		AND (other.database, other.relation, other.transactionid::text, other.classid, other.objid)
			IS NOT DISTINCT FROM (wanted.database, wanted.relation, wanted.transactionid::text, wanted.classid, wanted.objid)
	LEFT JOIN pg_catalog.pg_stat_activity AS holder ON holder.pid = other.pid
	LEFT JOIN pg_catalog.pg_class AS c ON c.oid = wanted.relation
	LEFT JOIN pg_catalog.pg_namespace AS n ON n.oid = c.relnamespace
	WHERE NOT wanted.granted AND own.datname = pg_catalog.current_database()
		AND (own.pid = $1::int OR $1::int = 0 AND
			pg_catalog.split_part(own.application_name, ' - ', 1) = pg_catalog.split_part(pg_catalog.current_setting('application_name'), ' - ', 1))
		AND coalesce(other.pid, 0) = ANY (pg_catalog.pg_blocking_pids(wanted.pid))
	ORDER BY other.granted DESC, other.mode = 'AccessExclusiveLock' DESC, other.pid
	LIMIT 1`

// byHolderSQL ends a sentence that begins with what is locked. other is a row of pg_locks, and holder its row of pg_stat_activity.
const byHolderSQL = `
		CASE WHEN other.granted THEN ' is locked by ' ELSE ' is about to be locked by ' END ||
		coalesce('pid ' || other.pid, 'a prepared transaction') ||
		' (' || pg_catalog.concat_ws(', ', other.mode, 'user ' || holder.usename, 'application ' || nullif(holder.application_name, ''),
			holder.state, 'open for ' || pg_catalog.floor(extract(epoch FROM pg_catalog.now() - holder.xact_start)) || 's') || ')' ||
		CASE WHEN other.granted THEN ''
			ELSE ', which waits for pid ' || pg_catalog.array_to_string(pg_catalog.pg_blocking_pids(other.pid), ', ') END`

// readLock returns the result of lockSQL. It returns "" if there is none, or if that cannot be read. pid is 0 behind a pooler.
func readLock(ctx context.Context, pg *pgconn.PgConn, pid uint32) string {
	argument := strconv.AppendUint(nil, uint64(pid), 10)
	result := pg.ExecParams(ctx, lockSQL, [][]byte{argument}, nil, nil, nil).Read()
	if result.Err != nil || len(result.Rows) == 0 {
		return ""
	}
	return string(result.Rows[0][0])
}

// nameLocks returns the messages of server. To a timeout, it adds the lock that the statement was seen waiting for.
func (w *watch) nameLocks(server pgproto3.Frontend) *messageReader {
	return &messageReader{server: server, keep: func(m pgproto3.BackendMessage) bool {
		switch m := m.(type) {
		case *pgproto3.ReadyForQuery:
			w.lastLock.Store(nil)
		case *pgproto3.ErrorResponse:
			timedOut := m.Code == pgerr.LockNotAvailable || m.Code == pgerr.QueryCanceled
			if lock := w.lastLock.Load(); timedOut && lock != nil && *lock != "" {
				m.Message += ": " + *lock
			}
		}
		return true
	}}
}
