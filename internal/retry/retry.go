// Package retry waits between attempts.
package retry

import (
	"context"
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
