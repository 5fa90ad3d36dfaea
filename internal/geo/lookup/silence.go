package lookup

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/process/login"
)

const (
	silence      = 10 * time.Second
	probeTimeout = 3 * time.Second
)

// watch distinguishes a slow statement from a dead connection, which neither TCP nor the server may notice. When nothing
// arrives for a while, it asks the server through another connection whether the first one's process is working.
type watch struct {
	server  server
	silence time.Duration
	pid     string       // the server process; "" behind a pooler, where any with our application_name counts
	heard   atomic.Int64 // when data last arrived, in Unix nanoseconds
	paused  atomic.Bool
}

// pause is called before the client works on a row. It does not listen meanwhile, and the server may have finished.
func (w *watch) pause() { w.paused.Store(true) }

// resume is called when the client listens again.
func (w *watch) resume() {
	w.heard.Store(time.Now().UnixNano())
	w.paused.Store(false)
}

// listen sets up the watched connection.
func (w *watch) listen(config *pgconn.Config) {
	dial := config.DialFunc
	config.DialFunc = func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		return &watchedConn{conn, &w.heard}, nil
	}
}

// watchedConn is a connection that records when data arrived.
type watchedConn struct {
	net.Conn
	heard *atomic.Int64
}

func (c *watchedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		c.heard.Store(time.Now().UnixNano())
	}
	return n, err
}

// during watches a statement until stop is called. The context that it returns ends with errSilent if nothing arrives for a
// while and the server is not working on the statement.
func (w *watch) during(ctx context.Context, log *slog.Logger) (watched context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	w.heard.Store(time.Now().UnixNano())
	var watching sync.WaitGroup
	watching.Go(func() {
		for w.awaitSilence(ctx) {
			heard := w.heard.Load()
			busy := w.busy(ctx)
			if w.heard.Load() != heard { // the answer has come meanwhile, so the process may well be idle
				continue
			}
			if !busy {
				cancel(errSilent)
				return
			}
			log.Debug("no data received yet; the server is still executing the look-up")
			w.heard.Store(time.Now().UnixNano())
		}
	})
	return ctx, func() {
		cancel(nil)
		watching.Wait()
	}
}

// awaitSilence waits until nothing has arrived for a while. It returns false if ctx ends first.
func (w *watch) awaitSilence(ctx context.Context) bool {
	for {
		left := w.silence
		if !w.paused.Load() {
			left -= time.Since(time.Unix(0, w.heard.Load()))
		}
		if left <= 0 {
			return ctx.Err() == nil
		}
		timer := time.NewTimer(left)
		select {
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return false
		}
	}
}

// busy reports whether the server process is working, and not waiting for the client. If the server refuses to answer, it is at
// least reachable: the statement's own timeout then applies. So busy returns true then, and also if the credentials have lapsed. It returns
// false if the server cannot be reached. On false, during cancels the statement.
func (w *watch) busy(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var refusal *pgconn.PgError
	conn, err := w.server.connect(ctx, func(*pgconn.Config) {})
	if err != nil {
		return errors.As(err, &refusal) || login.IsLapsed(err)
	}
	defer func() { _ = conn.Close(ctx) }()
	const query = `SELECT FROM pg_catalog.pg_stat_activity
		WHERE (pid::text = $1 OR $1 = '' AND pid <> pg_catalog.pg_backend_pid() AND application_name = pg_catalog.current_setting('application_name'))
		AND state = 'active' AND coalesce(wait_event_type, '') <> 'Client'`
	result := conn.ExecParams(ctx, query, [][]byte{[]byte(w.pid)}, nil, nil, nil).Read()
	if result.Err != nil {
		return errors.As(result.Err, &refusal)
	}
	return len(result.Rows) > 0
}
