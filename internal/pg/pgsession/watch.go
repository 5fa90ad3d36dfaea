package pgsession

import (
	"context"
	"fmt"
	"os"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// IsLockTimeout reports whether a statement has stopped waiting for a lock.
func IsLockTimeout(err error) bool { return pgerr.Is(err, pgerr.LockNotAvailable) }

// UnlockAdvice says what to do about a lock timeout.
const UnlockAdvice = "let the session that holds the lock finish, or end it with SELECT pg_terminate_backend(pid)"

// A wait is first examined after one or two ticks, which is before the shortest lock_timeout that a command sets for a statement of
// its own. Later probes become rare.
const (
	watchTick        = 150 * time.Millisecond
	longestProbeWait = 3 * time.Second
)

// watch finds out why a connection gets no answer. It stands between the connection and its socket, as a prelude does.
type watch struct {
	pg     *pgconn.PgConn
	server pgproto3.Frontend // only receives
	probe  probe
	unread []byte // the rest of the message that was received last

	// steps counts the beginnings and the ends of reads and writes, so it is odd during one.
	steps atomic.Uint64
	// received counts the server's messages.
	received atomic.Uint64
	// pid is the server's process, or 0 behind a pooler.
	pid atomic.Uint32
	// lock describes the lock that the present statement was seen waiting for.
	lock atomic.Pointer[string]
	// silence is set once the server has not answered a probe.
	silence atomic.Pointer[error]
}

// watchKey is the key of the *watch in the custom data of a connection.
const watchKey = "tidegate.watch"

// Watch examines each long wait of a new connection, on a second one that it opens with config. If that gets no answer within limit
// either, the first one fails with a timeout. So a statement may take any time while the server works. If a statement times out behind
// a lock, the server's error also names the lock and its holder. Call Watch before Detect. It ends when the connection is closed.
// received returns how many messages the connection has received.
func Watch(ctx context.Context, pg *pgconn.PgConn, config *pgconn.Config, limit time.Duration) (received func() uint64) {
	w := &watch{pg: pg, server: *pg.Frontend(), probe: newProbe(pg, config, limit)}
	*pg.Frontend() = *pgproto3.NewFrontend(w, w)
	pg.CustomData()[watchKey] = w

	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	go func() {
		<-pg.CleanupDone()
		cancel()
	}()
	go w.run(ctx)
	return w.received.Load
}

// run probes the server while a read or a write does not end.
func (w *watch) run(ctx context.Context) {
	var last uint64
	backoff := retry.Backoff{First: watchTick, Max: longestProbeWait}
	pause := backoff.First
	tick := time.NewTicker(watchTick)
	defer tick.Stop()

	var probedAt time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}

		step := w.steps.Load()
		if step != last || step%2 == 0 {
			last = step
			pause = backoff.First
			continue
		}
		if time.Since(probedAt) < pause {
			continue
		}

		w.examine(ctx, step)
		probedAt = time.Now()
		pause = backoff.Next(pause)
	}
}

// examine probes the server once. The result counts only if the step has still not ended.
// step is the value of w.steps during the wait. If the server is silent, examine interrupts that wait, and every later read and write fails too.
func (w *watch) examine(ctx context.Context, step uint64) {
	lock, silent := w.probe.ask(ctx, w.pid.Load())
	if w.steps.Load() != step {
		return
	}

	if !silent {
		w.lock.Store(&lock)
		return
	}

	socket := w.pg.Conn()
	err := fmt.Errorf("wait for PostgreSQL at %s, which does not answer a new connection either: %w", socket.RemoteAddr(), os.ErrDeadlineExceeded)
	w.silence.Store(&err)
	_ = socket.SetDeadline(time.Now()) // it fails only if the socket is closed
}

// step runs one read or write.
func (w *watch) step(do func() error) error {
	if silence := w.silence.Load(); silence != nil {
		return *silence
	}

	w.steps.Add(1)
	err := do()
	w.steps.Add(1)

	if silence := w.silence.Load(); silence != nil {
		return *silence
	}
	return err
}

// Write sends a request.
func (w *watch) Write(request []byte) (n int, err error) {
	err = w.step(func() (err error) {
		n, err = w.pg.Conn().Write(request)
		return err
	})
	return n, err
}

// Read returns the server's messages.
func (w *watch) Read(into []byte) (int, error) {
	if len(w.unread) == 0 {
		m, err := w.receive()
		if err != nil {
			return 0, err
		}
		if w.unread, err = m.Encode(into[:0:len(into)]); err != nil { // allocates only if the message does not fit
			return 0, err
		}
	}

	n := copy(into, w.unread)
	w.unread = w.unread[n:]
	return n, nil
}

// receive returns the next message. To a timeout, it adds the lock that the statement has waited for.
func (w *watch) receive() (m pgproto3.BackendMessage, err error) {
	err = w.step(func() (err error) {
		m, err = w.server.Receive()
		return err
	})

	if err == nil {
		w.received.Add(1)
	}

	switch m := m.(type) {
	case *pgproto3.ReadyForQuery:
		w.lock.Store(nil)
	case *pgproto3.ErrorResponse:
		timedOut := m.Code == pgerr.LockNotAvailable || m.Code == pgerr.QueryCanceled
		if lock := w.lock.Load(); timedOut && lock != nil && *lock != "" {
			m.Message += ": " + *lock
		}
	}
	return m, err
}
