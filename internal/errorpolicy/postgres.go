package errorpolicy

import (
	"errors"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/process/login"
	"github.com/tidegate-cdc/tidegate/slot"
)

// The results of PostgresFault. They are values in JSON.
const (
	PostgresUnavailable = string(login.Unavailable)
	PostgresLogin       = string(login.Refused)
	PostgresPermission  = "permission"
	PostgresStandby     = "standby"
	PostgresLock        = "lock"
	PostgresSlow        = "slow"
	PostgresError       = "error" // any other error that the server has sent
)

// PostgresFault returns how PostgreSQL has made a session fail. It returns "" unless the error certainly comes from PostgreSQL.
// An error can match several cases: a refused login is also an answer and a failed connection. So the specific ones come first.
func PostgresFault(err error) string {
	server, answered := errors.AsType[*pgconn.PgError](err)
	stops := errors.Is(err, ErrShutdown) || answered && (strings.HasPrefix(server.Code, "57P") || pgsession.PoolerIsOut(server))
	silent := errors.Is(err, slot.ErrSilent) || pgconn.Timeout(err)

	switch {
	case login.IsRefusedByPostgres(err):
		return PostgresLogin
	case isDenied(err) && !errors.Is(err, nats.ErrPermissionViolation):
		return PostgresPermission
	case pgsession.IsStandby(err):
		return PostgresStandby
	case pgsession.IsLockTimeout(err):
		return PostgresLock
	case errors.Is(err, ErrHeldUp):
		return PostgresSlow
	case stops, silent:
		return PostgresUnavailable
	case is[*slot.ActiveError](err): // another instance has taken over
		return ""
	case answered:
		return PostgresError
	case is[*pgconn.ConnectError](err):
		return PostgresUnavailable
	}
	return ""
}
