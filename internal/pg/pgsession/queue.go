package pgsession

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// queuedEvery is below the shortest timeout with which a connection is opened again and again.
const queuedEvery = 4 * time.Second

type queuedKey struct{}

// OnQueued returns a context in which Detect and AwaitTurn call report every few seconds while they get no answer. A pooler accepts clients
// although its pool is full, and lets their statements wait.
func OnQueued(ctx context.Context, report func()) context.Context {
	return context.WithValue(ctx, queuedKey{}, report)
}

// AwaitTurn returns when a pooler has had a server connection for pg. It returns at once for a direct connection.
func AwaitTurn(ctx context.Context, pg *pgconn.PgConn) error {
	if !Pooled(pg) {
		return nil
	}
	defer reportQueued(ctx)()
	return pg.Ping(ctx)
}

// reportQueued calls the function of OnQueued, if there is one, until stop is called.
func reportQueued(ctx context.Context) (stop func()) {
	ctx, stop = context.WithCancel(ctx)
	if report, ok := ctx.Value(queuedKey{}).(func()); ok {
		go func() {
			for retry.Sleep(ctx, queuedEvery) == nil {
				report()
			}
		}()
	}
	return stop
}
