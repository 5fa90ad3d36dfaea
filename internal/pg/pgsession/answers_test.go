package pgsession_test

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

func TestOnlySilenceEndsTheWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 10 * time.Second
		var received atomic.Uint64
		task := pgsession.Brief().Listening()
		task.Count(received.Load)

		ctx, cancel := task.WhileAnswered(t.Context(), limit)
		defer cancel()
		derived, cancelDerived := context.WithCancel(ctx)
		defer cancelDerived()

		for i := range 100 {
			select {
			case <-ctx.Done():
				t.Fatalf("it has ended after %d answers", i)
			case <-time.After(limit - time.Millisecond):
				received.Add(1)
			}
		}

		last := time.Now()
		<-derived.Done()
		if silent := time.Since(last); silent < limit || silent > limit+limit/10 {
			t.Errorf("it has ended after a silence of %v", silent)
		}
		for _, err := range []error{ctx.Err(), context.Cause(ctx), derived.Err(), context.Cause(derived)} {
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("it has ended with %v", err)
			}
		}
	})
}

func TestCancelledWorkHasNotTimedOut(t *testing.T) {
	ctx, cancel := pgsession.Brief().Listening().WhileAnswered(t.Context(), time.Hour)
	cancel()
	if !errors.Is(ctx.Err(), context.Canceled) {
		t.Errorf("it has ended with %v", ctx.Err())
	}
}
