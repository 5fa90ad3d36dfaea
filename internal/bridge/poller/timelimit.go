package poller

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

// timeLimit cancels a batch after batchTimeout. The limit is extended while the batch makes progress in searching the stream
// for the messages of an interrupted batch. Other writers may have stored any number of messages since then. With a fixed
// limit, every batch could run out of time in the same search. The batch's goroutine uses it, and the timer's only cancels or resets it.
type timeLimit struct {
	timer      *time.Timer
	cancel     context.CancelCauseFunc
	extendedAt time.Time
}

// newTimeLimit returns a context that is cancelled after batchTimeout, with the error that cause returns then. If cause
// returns nil, the batch gets another sendTime, after which cause is called again.
func newTimeLimit(ctx context.Context, cause func() error) (context.Context, *timeLimit) {
	ctx, cancel := context.WithCancelCause(ctx)
	l := &timeLimit{cancel: cancel, extendedAt: time.Now()}
	l.timer = time.AfterFunc(math.MaxInt64, func() {
		if why := cause(); why != nil || ctx.Err() != nil {
			cancel(why)
			return
		}
		l.timer.Reset(sendTime)
	})
	l.timer.Reset(batchTimeout) // start the timer only now, because its function reads l.timer
	return ctx, l
}

// extend restarts the time limit, at most once in pingEvery. It first confirms that the batch still has its locks. That
// statement also keeps PostgreSQL from ending the transaction as idle.
func (l *timeLimit) extend(ctx context.Context, confirmLocks func(context.Context) error) error {
	if time.Since(l.extendedAt) < pingEvery {
		return nil
	}
	if err := confirmLocks(ctx); err != nil {
		return err
	}
	l.extendedAt = time.Now()
	l.timer.Reset(batchTimeout)
	return nil
}

// end cancels the batch's context, and returns the batch's error err. If the time limit has cancelled the batch, it replaces
// context.Canceled with an error that says why. The caller would otherwise think that the bridge was told to stop.
func (l *timeLimit) end(ctx context.Context, err error) error {
	l.timer.Stop()
	l.cancel(nil)
	if cause := context.Cause(ctx); errors.Is(err, context.Canceled) && errors.Is(cause, errorpolicy.ErrHeldUp) {
		return cause
	}
	if errors.Is(err, context.Canceled) && isOverdue(ctx) {
		return errorpolicy.FromNATS(errUnknownOutcome)
	}
	return err
}

// whyOverdue returns the error with which a batch ends when its time is up. That names the look-up of geometries if the batch is stuck
// there. It returns nil while PostGIS is working on a look-up, which has time limits of its own, so the batch gets more time. It is
// safe for concurrent use.
func (s *sender) whyOverdue() error {
	if s.lookup == nil {
		return errUnknownOutcome
	}
	if wait, waiting := s.lookup.Waiting(); waiting {
		cause := errorpolicy.ErrLookupFails
		if wait.Cause == health.CausePostgresLock {
			cause = errorpolicy.ErrHeldUp
		}
		return fmt.Errorf("look up geometries: %w: %s", cause, wait.Why)
	}
	if s.preparer.LookingUp() {
		return nil
	}
	return errUnknownOutcome
}

// isOverdue reports whether the time limit has cancelled ctx, and whyOverdue has found no specific cause, such as a look-up of
// geometries that waits.
func isOverdue(ctx context.Context) bool { return errors.Is(context.Cause(ctx), errUnknownOutcome) }

// inPostgres corrects the error of a step that waits only for PostgreSQL. If the time limit has cancelled that step, it
// returns errorpolicy.ErrHeldUp. Otherwise the timeout would be reported as one of NATS. Other errors are returned
// unchanged.
func inPostgres(ctx context.Context, err error) error {
	if errors.Is(err, context.Canceled) && isOverdue(ctx) {
		return errorpolicy.ErrHeldUp
	}
	return err
}
