package poller

import (
	"context"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

const (
	// standInAfter is how late the workers may be with listening before the stand-in does it. The rest of askFor is its time to connect.
	standInAfter = 100 * time.Millisecond
	// standInKeeps is how long the stand-in keeps a connection that it has not needed, and how long it pauses after an error.
	standInKeeps = 2 * time.Second
)

// standIn answers starting instances while no worker does: during the start, and while each worker is in a long batch or a slow statement.
// Without an answer, another source would begin to poll, and take a part of the events. It runs until stop is called, which may be repeated.
//
// It has a connection only while it is needed, and the bridge goes on if it gets none. It renews no claim, because that is to show that
// the workers are alive.
func (p *presence) standIn(ctx context.Context, r *instance.Resources) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for p.awaitLateness(ctx, nil) {
			if err := p.answerWhileLate(ctx, r); err != nil && ctx.Err() == nil {
				r.Log.Debug("cannot listen for other sources while the workers are busy", "error", err)
				_ = retry.Sleep(ctx, standInKeeps) // awaitLateness notices the end of ctx
			}
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

// answerWhileLate opens a connection, and listens on it until the workers have been in time for standInKeeps.
func (p *presence) answerWhileLate(ctx context.Context, r *instance.Resources) error {
	connecting, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	sql, err := r.Source.ConnectSQL(connecting, "owner")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)

	for {
		if _, err := p.answer(ctx, r, sql); err != nil {
			return err
		}
		if err := retry.Sleep(ctx, listenEvery/2); err != nil || !p.awaitLateness(ctx, time.After(standInKeeps)) {
			return err
		}
	}
}

// awaitLateness returns true as soon as the workers are late with listening. It returns false when ctx ends, or at giveUp, which may be nil.
func (p *presence) awaitLateness(ctx context.Context, giveUp <-chan time.Time) bool {
	for ctx.Err() == nil {
		left := p.untilListening() + standInAfter
		if left <= 0 {
			return true
		}
		select {
		case <-time.After(left):
		case <-giveUp:
			return false
		case <-ctx.Done():
		}
	}
	return false
}
