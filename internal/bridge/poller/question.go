package poller

import (
	"context"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
)

// question is a check for other sources that runs beside the other steps of a restart, because it lasts for askFor. Until it has passed,
// those steps only read: each one that may write to NATS takes the question's lock as an argument. Nor does this instance answer
// meanwhile, because it would take its own answer for a sibling's. A nil question has passed.
type question struct {
	// sql is the connection that asks. It becomes that of the last worker, so a restart needs no more connections than a session.
	sql    *pgx.Conn
	cancel context.CancelCauseFunc
	// err is set before done is closed.
	err  error
	done chan struct{}
}

// askBeside runs check on sql in a goroutine. The caller makes its other steps with beside, which ends if the check fails. It calls close
// at the end.
func askBeside(ctx context.Context, sql *pgx.Conn, check func(context.Context, *pgx.Conn) error) (q *question, beside context.Context) {
	ctx, cancel := context.WithCancelCause(ctx)
	q = &question{sql: sql, cancel: cancel, done: make(chan struct{})}
	go func() {
		defer close(q.done)
		if q.err = check(ctx, sql); q.err != nil {
			cancel(q.err)
		}
	}()
	return q, ctx
}

// lock returns the start lock for the writes of a start. They wait for the check, and fail with it.
func (q *question) lock() *slotlock.Lock { return slotlock.After(q.wait) }

// wait returns the result of the check, once it has ended.
func (q *question) wait() error {
	if q == nil {
		return nil
	}
	<-q.done
	return q.err
}

// hasPassed reports whether the check has ended without an error. It does not wait.
func (q *question) hasPassed() bool {
	if q == nil {
		return true
	}
	select {
	case <-q.done:
		return q.err == nil
	default:
		return false
	}
}

// passes waits until the check or ctx has ended, and reports whether the check has passed.
func (q *question) passes(ctx context.Context) bool {
	if q != nil {
		select {
		case <-q.done:
		case <-ctx.Done():
		}
	}
	return q.hasPassed()
}

// close ends the check, and the context of the other steps.
func (q *question) close() {
	q.cancel(nil)
	<-q.done
}
