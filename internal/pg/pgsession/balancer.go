package pgsession

import (
	"context"
	"errors"
	"net"

	"github.com/jackc/pgx/v5/pgconn"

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
// sample, so nil is no proof.
func refuseBalancer(ctx context.Context, pg *pgconn.PgConn, clientPort string) error {
	_, ownPort, err := net.SplitHostPort(pg.Conn().LocalAddr().String())
	if err == nil && ownPort == clientPort {
		return nil
	}
	pg.CustomData()[proxiedKey] = true
	// Pgpool-II balances only single statements without volatile functions. It can be set to choose a server for each of them.
	// PostgreSQL 13 lacks in_hot_standby. There, a standby shows by a transaction that is read-only although no setting asks for that.
	const (
		probe = `SELECT 1 WHERE coalesce(pg_catalog.current_setting('in_hot_standby', true) = 'on',
			pg_catalog.current_setting('transaction_read_only') = 'on' AND pg_catalog.current_setting('default_transaction_read_only') = 'off')`
		probes = 8
	)
	for range probes {
		results, err := pg.Exec(ctx, probe).ReadAll()
		refusal, refused := errors.AsType[*pgconn.PgError](err)
		switch {
		case refused && refusal.Code == pgerr.QueryCanceled: // statement_timeout is not turned off yet
		case err != nil:
			return err
		case len(results) == 1 && len(results[0].Rows) > 0:
			return ErrBalanced
		}
	}
	return nil
}
