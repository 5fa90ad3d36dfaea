package slot

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

const (
	watchPing    = 10 * time.Second // a dead connection is noticed after this and watchTimeout
	watchTimeout = 5 * time.Second
)

// Watch calls onShutdown as soon as PostgreSQL begins to shut down. A replication client gets no
// notice of that, and the server waits until the client has confirmed everything that was sent.
//
// Watch holds an ordinary connection. It detects a shutdown by SQLSTATE 57P01 on that connection, or by 57P03 when it
// reconnects. If the connection is lost while the server runs, Watch only reconnects. It calls onShutdown once for each
// shutdown, and onShutdown must not block for long. Watch returns when ctx is done, or with an error that is not transient.
func Watch(ctx context.Context, c Config, onShutdown func()) error {
	c.URL = cmp.Or(c.ReplicationURL, c.URL) // a pooler does not tell idle clients of a shutdown
	c.Waits.Silence = nil                   // this connection is silent on purpose
	var (
		pause    backoff
		reported bool
	)
	for {
		conn, err := ConnectSQL(ctx, c, "watch")
		if err == nil {
			pause.reset()
			reported = false
			err = watchOne(ctx, conn, watchPing, watchTimeout)
			pgsession.Close(conn)
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if !Transient(err) {
			return err
		}
		if beginsToStop(err, reported) {
			reported = true
			onShutdown()
		}
		if err := pause.sleep(ctx); err != nil {
			return err
		}
	}
}

// watchOne waits until a connection ends, and returns the reason. It pings, to notice a server that has vanished.
func watchOne(ctx context.Context, conn *pgx.Conn, ping, timeout time.Duration) error {
	for {
		wait, cancel := context.WithTimeout(ctx, ping)
		err := conn.PgConn().WaitForNotification(wait)
		quiet := wait.Err() != nil && ctx.Err() == nil && !conn.IsClosed()
		cancel()
		if err != nil && !quiet {
			return err
		}
		ask, cancel := context.WithTimeout(ctx, timeout)
		err = conn.Ping(ask)
		cancel()
		if err != nil {
			return err
		}
	}
}

// SQLSTATEs of a server that shuts down. 57P01 ends an established connection. 57P03 rejects a new
// one, also while the server starts.
const (
	adminShutdown    = "57P01"
	cannotConnectNow = "57P03"
)

// beginsToStop reports whether err shows a shutdown that was not reported yet. 57P01 always does: the server had
// accepted the connection, so it has been up since the last shutdown, even if the connection was not ready for use yet.
func beginsToStop(err error, reported bool) bool {
	var pe *pgconn.PgError
	if !errors.As(err, &pe) {
		return false
	}
	if pe.Code == cannotConnectNow {
		return !reported
	}
	return pe.Code == adminShutdown
}
