package poller

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
)

// context.Canceled would stop the bridge as if it had been told to.
func TestABatchThatRunsOutOfTimeEndsWithTheCause(t *testing.T) {
	for name, c := range map[string]struct {
		// causes are the answers to the limit's questions.
		causes     []error
		inPostgres bool
		want       error
		after      time.Duration
	}{
		"NATS is silent":            {[]error{errUnknownOutcome}, false, errUnknownOutcome, batchTimeout},
		"PostgreSQL is silent":      {[]error{errUnknownOutcome}, true, errorpolicy.ErrHeldUp, batchTimeout},
		"a look-up is held up":      {[]error{errorpolicy.ErrHeldUp}, false, errorpolicy.ErrHeldUp, batchTimeout},
		"a look-up was still going": {[]error{nil, errUnknownOutcome}, false, errUnknownOutcome, batchTimeout + sendTime},
	} {
		synctest.Test(t, func(t *testing.T) {
			causes, began := make(chan error, len(c.causes)), time.Now()
			for _, cause := range c.causes {
				causes <- cause
			}
			ctx, limit := newTimeLimit(t.Context(), func() error { return <-causes })
			<-ctx.Done()

			err := ctx.Err()
			if c.inPostgres {
				err = inPostgres(ctx, err)
			}
			if err = limit.end(ctx, err); !errors.Is(err, c.want) || errors.Is(err, context.Canceled) || time.Since(began) != c.after {
				t.Errorf("%s: the batch ends with %v after %s", name, err, time.Since(began))
			}
		})
	}
}
