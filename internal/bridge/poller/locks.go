package poller

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/publish"
)

// A poller loses its locks with its connection to PostgreSQL, and may not notice at once. Another poller may then send the same rows.
// JetStream drops the second copy of a message only within the duplicate window. So a poller pings PostgreSQL every pingEvery while it
// sends, and stops if no ping has succeeded for a time called the lease. The lease is half of the duplicate window, but between minLease
// and maxLease.
const (
	minLease  = 1500 * time.Millisecond
	maxLease  = 10 * time.Second
	pingEvery = 200 * time.Millisecond
)

// withSQL calls use while no other goroutine uses the connection w.sql. That is needed while a batch sends, because another goroutine then
// pings PostgreSQL on that connection: see whileLocked.
func (w *worker) withSQL(ctx context.Context, use func() error) error {
	select {
	case w.sqlLock <- struct{}{}:
		defer func() { <-w.sqlLock }()
		return use()
	case <-ctx.Done():
		return errorpolicy.FromNATS(errUnknownOutcome)
	}
}

// ping is a statement that does nothing. If PostgreSQL answers it, the connection is alive, so the batch's transaction still has its locks.
const ping = "-- ping"

// confirmLocks checks that the batch still has its locks, by a ping in its transaction. It returns an error if PostgreSQL does not answer
// before the deadline.
func (w *worker) confirmLocks(ctx context.Context, deadline time.Time) error {
	return w.confirmLocksBy(ctx, ping, deadline)
}

// confirmLocksBy is confirmLocks, but sends the given statement instead of a ping. It goes on if ctx ends, for example at a shutdown.
// Cancelling the statement would close the connection, and the rows that are already stored could not be marked.
func (w *worker) confirmLocksBy(ctx context.Context, statement string, deadline time.Time) error {
	ctx, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	defer cancel()
	if err := w.withSQL(ctx, func() error { return w.sql.PgConn().Exec(ctx, statement).Close() }); err != nil {
		return fmt.Errorf("confirm with PostgreSQL that the batch still has its locks: %w", err)
	}
	return nil
}

// whileLocked calls send, which publishes to the stream s, and meanwhile keeps confirming that the transaction still has its locks. It
// runs the SQL statement first as the first confirmation, before send begins. send may use w.sql only through withSQL.
//
// If a confirmation fails, another poller may be publishing the same rows. whileLocked then cancels send, and drops the connection to
// NATS, so that buffered messages do not arrive later. When it returns, the publisher is idle. But after an error that ends the session,
// a message may have stayed unanswered, and the server may still store it.
func (w *worker) whileLocked(ctx context.Context, s *publish.Stream, first string, send func(context.Context) error) error {
	lease := min(max(s.DuplicateWindow/2, minLease), maxLease)
	confirmed := time.Now()
	if err := w.confirmLocksBy(ctx, first, confirmed.Add(lease)); err != nil {
		return err
	}

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	done := make(chan struct{})
	lockErr := make(chan error, 1)

	// This goroutine pings PostgreSQL while send runs. If a ping fails or comes too late, the locks may be lost, and it stops the sending.
	go func() {
		defer close(lockErr)
		for {
			select {
			case <-done:
				return
			case <-time.After(pingEvery):
			}
			asked := time.Now()
			if err := w.confirmLocks(ctx, confirmed.Add(lease)); err != nil {
				cancel(err)
				w.res.Conn.Drop()
				lockErr <- err
				return
			}
			confirmed = asked
		}
	}()

	w.openStream(s)
	err := send(ctx)
	if err != nil {
		err = w.drain(ctx, err)
	}
	close(done)

	// Note the highest acknowledged message in the stream record, also after an error: those rows will be marked. After a loss, the record
	// must stay as it is, because it is the evidence.
	if !publish.IsLoss(err) {
		w.streams.byName[s.Name].acknowledged(w.publisher.Highest(s))
	}
	w.countRetries()
	if err != nil {
		w.resetPublisher()
	}

	// If a failed ping has stopped the sending, its error is the real cause, and replaces that of send. A loss of messages is never
	// replaced.
	doubt := <-lockErr
	if doubt != nil && !publish.IsLoss(err) {
		return doubt
	}
	return err
}
