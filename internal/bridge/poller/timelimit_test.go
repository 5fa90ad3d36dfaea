package poller

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

func TestBatchEndsAfterSilenceAndNotDuringALongRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, limit := newTimeLimit(t.Context(), new(sender).whyOverdue)
		locked := func(context.Context) error { return nil }
		for range 10 {
			<-time.After(batchTimeout / 2)
			if err := errors.Join(ctx.Err(), limit.extend(ctx, locked)); err != nil {
				t.Fatal(err)
			}
		}
		<-ctx.Done()
		if err := limit.end(ctx, ctx.Err()); !errors.Is(err, errUnknownOutcome) {
			t.Errorf("the batch ends with %v", err)
		}
	})
}
