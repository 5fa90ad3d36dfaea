package pgsession

import (
	"context"
	"errors"
	"net"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

// probe asks the server of a connection, on a further one, what the first one waits for.
type probe struct {
	config *pgconn.Config
	limit  time.Duration
}

// newProbe returns a probe for the server that pg is connected to. It drops the hooks and the connect timeout from its copy of config, so limit
// alone bounds a probe.
func newProbe(pg *pgconn.PgConn, config *pgconn.Config, limit time.Duration) probe {
	config = config.Copy()
	config.AfterConnect = nil
	config.ValidateConnect = nil
	config.ConnectTimeout = 0

	// The configuration may name several servers.
	if server, isTCP := pg.Conn().RemoteAddr().(*net.TCPAddr); isTCP {
		dial := config.DialFunc
		config.DialFunc = func(ctx context.Context, _, _ string) (net.Conn, error) {
			return dial(ctx, server.Network(), server.String())
		}
	}
	return probe{config: config, limit: limit}
}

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

// ask returns the lock that a process waits for, or "". silent means that the server has not answered in time. A refusal is an answer.
func (p probe) ask(ctx context.Context, pid uint32) (lock string, silent bool) {
	ctx, cancel := context.WithTimeout(ctx, p.limit)
	defer cancel()

	lock, err := p.readLock(ctx, pid)
	return lock, err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded)
}

func (p probe) readLock(ctx context.Context, pid uint32) (string, error) {
	pg, err := pgconn.ConnectConfig(ctx, p.config)
	if err != nil {
		return "", err
	}
	defer pg.Close(ctx)
	return readLock(ctx, pg, pid)
}

// readLock returns the result of lockSQL, or "". pid is 0 behind a pooler.
func readLock(ctx context.Context, pg *pgconn.PgConn, pid uint32) (string, error) {
	argument := strconv.AppendUint(nil, uint64(pid), 10)
	result := pg.ExecParams(ctx, lockSQL, [][]byte{argument}, nil, nil, nil).Read()
	if result.Err != nil || len(result.Rows) == 0 {
		return "", result.Err
	}
	return string(result.Rows[0][0]), nil
}
