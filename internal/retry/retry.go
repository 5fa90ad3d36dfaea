// Package retry waits: between attempts, until a time, and for work in the background.
package retry

import (
	"context"
	"sync"
	"time"
)

// Sleep waits for d. If ctx ends first, it returns the error of ctx.
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// AtRate waits until n operations since began do not exceed the rate. A rate of 0 is unlimited.
func AtRate(ctx context.Context, began time.Time, n int64, perSecond float64) error {
	if perSecond <= 0 {
		return nil
	}
	return Sleep(ctx, time.Until(began.Add(time.Duration(float64(n)/perSecond*float64(time.Second)))))
}

// Later returns the later of two times.
func Later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// InBackground runs each job in a goroutine. stop ends their context, and waits for them.
func InBackground(ctx context.Context, jobs ...func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	for _, job := range jobs {
		running.Go(func() { job(ctx) })
	}
	return func() {
		cancel()
		running.Wait()
	}
}
