package poller

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
)

const (
	// standInAfter is how late the workers may be with answering starting instances, before the stand-in answers in their place. A
	// starting instance waits askFor for an answer, so the stand-in has the rest of that time to connect.
	standInAfter = 100 * time.Millisecond
	// standInKeeps is how long the stand-in keeps a connection that it has not needed, and how long it pauses after an error.
	standInKeeps = 2 * time.Second
)

// standIn starts a goroutine, the stand-in, that answers other instances while no worker can. It runs until stop is called.
// stop may be called more than once.
//
// A starting instance asks through PostgreSQL whether another source polls its tables. Normally a worker answers. But none
// does during the start, or while all are in a long batch or a slow statement. Without an answer, the other source would
// begin to poll, and publish some of this source's events.
//
// The stand-in has a connection only while it is needed, and the bridge goes on if it gets none. It does not renew this
// instance's claim to the source, because a renewal should show that the workers are alive.
func (p *presence) standIn(ctx context.Context, r *instance.Resources) (stop func()) {
	return retry.InBackground(ctx, func(ctx context.Context) {
		for p.question.passes(ctx) && p.awaitLateness(ctx, nil) {
			if err := p.answerWhileLate(ctx, r); err != nil && ctx.Err() == nil {
				r.Log.Debug("cannot listen for other sources while the workers are busy", "error", err)
				_ = retry.Sleep(ctx, standInKeeps) // if ctx has ended, the next awaitLateness ends the loop
			}
		}
	})
}

// answerWhileLate opens a connection, and answers starting instances on it whenever the workers are late with that. It closes the
// connection and returns once they have not been late for standInKeeps.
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

// awaitLateness waits until the workers are more than standInAfter late with answering starting instances, and then returns true. It
// returns false when ctx ends, or when giveUp fires. giveUp may be nil.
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
