package pgsession

import (
	"context"
	"errors"
	"io"
	"net"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"
)

// activity is what a server says about a statement that it has not answered. The zero value means that it was not asked.
type activity int

const (
	// working includes a wait for a lock.
	working activity = iota + 1
	// notWorking means that the server's process waits for the client or is gone, or that the server cannot be reached.
	notWorking
	unknown
)

// activitySQL reports whether process $1 is working, whether its state is hidden, and whether a pooler is in between. $2 is the process id that the asking connection
// was given. If that is not the server's own, a pooler has made up both ids, and any process with our application_name counts.
// PgBouncer's application_name_add_host appends " - " and the client's address to that name.
const activitySQL = `
	SELECT coalesce(pg_catalog.bool_or(state = 'active' AND coalesce(wait_event, '') NOT IN ('ClientRead', 'ClientWrite')), false),
		coalesce(pg_catalog.bool_or(state = 'disabled'), false), coalesce(pg_catalog.bool_or(state IS NULL), false),
		pg_catalog.pg_backend_pid() <> $2::int8
	FROM pg_catalog.pg_stat_activity
	WHERE pid <> pg_catalog.pg_backend_pid() AND datname = pg_catalog.current_database() AND
		CASE WHEN pg_catalog.pg_backend_pid() = $2::int8 THEN pid = $1::int8
		ELSE pg_catalog.split_part(application_name, ' - ', 1) = pg_catalog.split_part(pg_catalog.current_setting('application_name'), ' - ', 1)
		END`

// askActivity asks the server, on a new connection, what the process pid is doing. why is set if the result is unknown.
// For working, it describes the lock that the process waits for, if there is one.
//
// A wrong notWorking would end a scan that has run for minutes, and the next attempt would fare no better. So every refusal gives
// unknown: it shows that the server is there, but not what it does.
func askActivity(ctx context.Context, connect func(context.Context) (*pgconn.PgConn, error), pid uint32) (found activity, why string) {
	pg, err := connect(ctx)
	if refusal, refused := errors.AsType[*pgconn.PgError](err); refused {
		return unknown, "a second connection is refused: " + refusal.Message
	}
	if isUnreachable(err) {
		return notWorking, ""
	}
	if err != nil {
		return unknown, "a second connection fails: " + err.Error()
	}
	defer pg.Close(ctx)

	pids := [][]byte{strconv.AppendUint(nil, uint64(pid), 10), strconv.AppendUint(nil, uint64(pg.PID()), 10)}
	result := pg.ExecParams(ctx, activitySQL, pids, nil, nil, nil).Read()
	if refusal, refused := errors.AsType[*pgconn.PgError](result.Err); refused {
		return unknown, "pg_stat_activity cannot be read: " + refusal.Message
	}
	if result.Err != nil || len(result.Rows) != 1 { // the silent statement itself may use the last connection of a pool
		return unknown, "a second connection gets no answer after its login, as if the pool of a pooler is full"
	}

	isWorking, untracked, hidden := string(result.Rows[0][0]) == "t", string(result.Rows[0][1]) == "t", string(result.Rows[0][2]) == "t"
	switch {
	case isWorking:
		asked := pid
		if behindPooler := string(result.Rows[0][3]) == "t"; behindPooler {
			asked = 0
		}
		lock, _ := readLock(ctx, pg, asked) // without it, the wait is only not named
		return working, lock
	case untracked:
		return unknown, "track_activities is off"
	case hidden:
		return unknown, "the role may not see the state of its own session in pg_stat_activity"
	}
	return notWorking, ""
}

// isUnreachable reports whether a login has failed without any word from the server.
func isUnreachable(err error) bool {
	isClosed := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	return isClosed || errors.Is(err, context.DeadlineExceeded) || errors.As(err, new(*net.OpError))
}
