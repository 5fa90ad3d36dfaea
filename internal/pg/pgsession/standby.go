package pgsession

import (
	"errors"

	"github.com/jackc/pgx/v5/pgconn"
)

// ErrStandby means that an address leads to a standby where the primary is needed. After a switchover, that passes by itself.
var ErrStandby = errors.New("the server is a standby, not the primary")

// standbyKey is set in the custom data of a connection that Standby reports.
const standbyKey = "tidegate.standby"

// Standby reports whether Detect has found a standby. A primary cannot become one without ending its sessions. If a pooler moves a
// connection to a standby, the prelude makes every statement fail.
func Standby(pg *pgconn.PgConn) bool { return pg.CustomData()[standbyKey] != nil }

// IsStandby reports whether a connection was closed because it has reached a standby, by this program or by target_session_attrs.
// The value read-write does not tell a standby from a primary that is read-only by default.
func IsStandby(err error) bool {
	return errors.Is(err, ErrStandby) || errors.Is(err, pgconn.ErrStandbyConnection) || errors.Is(err, pgconn.ErrReadOnlyConnection)
}
