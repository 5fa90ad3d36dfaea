package poller

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
)

// timeLimit ends a batch after batchTimeout. It is extended while messages of the stream arrive: other writers may have stored any
// number since a batch was interrupted, and the next batch would have to read them all again.
type timeLimit struct {
	timer      *time.Timer
	cancel     context.CancelCauseFunc
	extendedAt time.Time
}

// newTimeLimit starts the limit. When the time is up, cause says why. If it returns nil, it is asked again after a while.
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
	l.timer.Reset(batchTimeout) // only now may the function read l.timer
	return ctx, l
}

// extend lets the time begin again. It confirms the locks first, which also keeps the server from ending the transaction as idle.
func (l *timeLimit) extend(ctx context.Context, confirmLocks func(context.Context, time.Time) error) error {
	if time.Since(l.extendedAt) < pingEvery {
		return nil
	}
	if err := confirmLocks(ctx, time.Now().Add(maxLease)); err != nil {
		return err
	}
	l.extendedAt = time.Now()
	l.timer.Reset(batchTimeout)
	return nil
}

// end cancels the batch's context, and returns the batch's error. One that the limit has caused must not look like a stop.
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

// whyOverdue returns the cause with which the limit ends a batch. It returns nil while PostGIS works on a look-up, which has time limits of its own.
// It is safe for concurrent use.
func (w *worker) whyOverdue() error {
	if w.lookup == nil {
		return errUnknownOutcome
	}
	if why, waiting := w.lookup.Waiting(); waiting {
		cause := errorpolicy.ErrLookupFails
		if strings.HasPrefix(why, pinned.LookupLocked) {
			cause = errorpolicy.ErrHeldUp
		}
		return fmt.Errorf("look up geometries: %w: %s", cause, why)
	}
	if w.preparer.LookingUp() {
		return nil
	}
	return errUnknownOutcome
}

// isOverdue reports whether the limit has ended a batch, without knowing what held it up.
func isOverdue(ctx context.Context) bool { return errors.Is(context.Cause(ctx), errUnknownOutcome) }

// inPostgres returns the error of a step that waits only for PostgreSQL, so that NATS is not blamed if the limit has ended it.
func inPostgres(ctx context.Context, err error) error {
	if errors.Is(err, context.Canceled) && isOverdue(ctx) {
		return errorpolicy.ErrHeldUp
	}
	return err
}
