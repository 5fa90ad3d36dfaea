package pgsession

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// queuedEvery is below the shortest timeout with which a connection is opened again and again.
const queuedEvery = 4 * time.Second

// AwaitTurn returns when a pooler has had a server connection for pg. It returns at once for a direct connection.
func AwaitTurn(ctx context.Context, pg *pgconn.PgConn) error {
	if !Pooled(pg) {
		return nil
	}
	defer reportQueued(ctx, pg)()
	return pg.Ping(ctx)
}

// reportQueued tells the Crowding of pg, if there is one, every few seconds that no answer has come, until stop is called. A pooler accepts
// clients although its pool is full, and lets their statements wait.
func reportQueued(ctx context.Context, pg *pgconn.PgConn) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	if c := WaitsOf(pg).Crowding; c != nil {
		go func() {
			for retry.Sleep(ctx, queuedEvery) == nil {
				c.noteRefusal()
				_ = c.fail(errQueued) // the statement waits on
			}
		}()
	}
	return stop
}
