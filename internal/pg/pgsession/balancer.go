package pgsession

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
)

// ErrBalanced means that a connection writes to the primary, but may read older data from a standby.
var ErrBalanced = errors.New("a pooler, such as Pgpool-II, sends reads to a standby, which may lack the newest rows")

// proxiedKey is set in the custom data of a connection that Proxied reports.
const proxiedKey = "tidegate.proxied"

// Proxied reports whether Detect could not rule out a proxy in front of the primary. Pgpool-II passes the server's process id on, so
// Pooled does not report it.
func Proxied(pg *pgconn.PgConn) bool { return pg.CustomData()[proxiedKey] != nil }

// refuseBalancer returns ErrBalanced if a standby answers a read on a connection to a primary, which sees it come from clientPort.
// If that is the connection's own port, there is no proxy, and nothing is asked. Otherwise it marks the connection for Proxied. The probes are a
// sample, so nil is no proof. pooled means that the proxy reports process ids of its own.
func refuseBalancer(ctx context.Context, pg *pgconn.PgConn, clientPort string, pooled bool) error {
	_, ownPort, err := net.SplitHostPort(pg.Conn().LocalAddr().String())
	if err == nil && ownPort == clientPort {
		return nil
	}
	pg.CustomData()[proxiedKey] = true
	if !pooled {
		return probeStandby(ctx, pg, standbyProbes)
	}
	for range standbyProbes { // a pooler may pass the session on at the first answer
		if err := probeStandby(ctx, pg, 1); err != nil {
			return err
		}
	}
	return nil
}

// Pgpool-II balances only single statements without volatile functions. It can be set to choose a server for each of them.
// PostgreSQL 13 lacks in_hot_standby. There, a standby shows by a transaction that is read-only although no setting asks for that.
const (
	standbyProbe = `SELECT 1 WHERE coalesce(pg_catalog.current_setting('in_hot_standby', true) = 'on',
			pg_catalog.current_setting('transaction_read_only') = 'on' AND pg_catalog.current_setting('default_transaction_read_only') = 'off')`
	standbyProbes = 8
)

// probeStandby sends n probes in one round trip, each as a query of its own. It returns ErrBalanced if a standby has answered one.
func probeStandby(ctx context.Context, pg *pgconn.PgConn, n int) (found error) {
	for range n {
		pg.Frontend().SendQuery(&pgproto3.Query{String: standbyProbe})
	}
	if err := pg.Frontend().Flush(); err != nil {
		return fmt.Errorf("look for a pooler that reads from a standby: %w", err)
	}
	for n > 0 {
		answer, err := pg.ReceiveMessage(ctx)
		switch m := answer.(type) {
		case nil:
			return cmp.Or(found, err)
		case *pgproto3.DataRow:
			found = cmp.Or(found, ErrBalanced)
		case *pgproto3.ErrorResponse:
			if m.Code != pgerr.QueryCanceled { // statement_timeout is not turned off yet
				found = cmp.Or[error](found, pgconn.ErrorResponseToPgError(m))
			}
		case *pgproto3.ReadyForQuery:
			n--
		}
	}
	return found
}
