package poller

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// loop is the life of a worker without chores: it makes pass after pass, and sits out lulls.
func (w *worker) loop(ctx context.Context) error {
	for pace := w.newPace(); ; {
		if err := w.beginPass(ctx, w.followMapping); err != nil {
			return err
		}
		done, err := w.pass(ctx, w.mayPoll, w.poll)
		if err != nil {
			return err
		}

		delay, rests := pace.after(done)
		if !rests {
			continue
		}
		if err := retry.Sleep(ctx, delay); err != nil {
			return err
		}
		if err := w.sitOutLull(ctx, done.published); err != nil {
			return err
		}
	}
}

// passResult describes a pass over the outboxes.
type passResult struct {
	// published is set if rows were marked or deleted, and more if the next pass is to follow at once.
	published, more bool
}

// add adds the results of a poll.
func (r *passResult) add(n int, again bool) {
	r.published, r.more = r.published || n > 0, r.more || again
}

// pace decides how long a worker rests between two passes: longer each time that it finds nothing, up to poll.max_delay.
type pace struct {
	backoff retry.Backoff
	delay   time.Duration
}

func (w *worker) newPace() *pace {
	poll := w.res.Config.Poll
	return &pace{backoff: retry.Backoff{First: poll.MinDelay, Max: poll.MaxDelay}, delay: poll.MinDelay}
}

// after returns whether a rest follows a pass, and how long it is.
func (p *pace) after(done passResult) (delay time.Duration, rests bool) {
	if done.more || done.published {
		p.delay = p.backoff.First
		return p.delay, !done.more
	}
	delay, p.delay = p.delay, p.backoff.Next(p.delay)
	return delay, true
}

// beginPass makes the checks that are due before a pass. checkMapping is called for each open table.
func (w *worker) beginPass(ctx context.Context, checkMapping func(context.Context, *table) error) error {
	if err := w.checkStreams(ctx); err != nil {
		return err
	}
	for _, t := range w.tables {
		if err := w.showPresence(ctx); err != nil {
			return err
		}
		if w.adopt(t); t.described == nil || w.setbacks.has(t) {
			continue
		}
		if err := w.contain(ctx, t, checkMapping(ctx, t)); err != nil {
			return err
		}
	}
	return nil
}

// pass calls poll for each outbox that may be polled.
func (w *worker) pass(ctx context.Context, may func(*table) bool, poll func(context.Context, *table) (int, bool, error)) (done passResult, err error) {
	tables := w.tables
	if w.waitsForParking() {
		tables = nil
		if _, err := w.readParked(ctx); err != nil {
			return done, fmt.Errorf("read parked rows: %w", err)
		}
	}
	for _, t := range tables {
		if err := w.showPresence(ctx); err != nil {
			return done, err
		}
		if w.adopt(t); !may(t) || w.setbacks.has(t) {
			continue
		}
		n, again, err := poll(ctx, t)
		if err := w.contain(ctx, t, err); err != nil {
			return done, fmt.Errorf("publish rows of %s: %w", t.Table.Name, err)
		}
		done.add(n, again)
	}
	w.prove()
	return done, nil
}

// waitsForParking reports whether no batch may begin, because too many rows are parked and none of them is to be retried.
func (w *worker) waitsForParking() bool { return w.isFull() && !w.parked.retries() }

// prove records that the worker has completed a pass. The session counts as working only after each worker has. So a failure that every
// session repeats keeps its age.
func (w *worker) prove() {
	if w.proven || w.full.any() {
		return
	}
	w.proven = true
	if w.unproven.Add(-1) == 0 {
		w.res.Health.Prove()
	}
}

// mayPoll reports whether a worker without chores may begin a batch of a table now. It leaves a paged table alone, because each
// worker would have to skip the blocked rows for itself.
func (w *worker) mayPoll(t *table) bool {
	return w.isPollable(t) && t.markStop.Load() == nil && !t.sql.Paged
}

// isPollable reports whether nothing keeps all workers from a table.
func (w *worker) isPollable(t *table) bool {
	return t.agreed && t.as.Table != "" && !t.paused && !w.full.waits(t) && t.clash.Load() == nil
}

// checkStreams checks the streams if that is due, also while there is nothing to publish.
func (w *worker) checkStreams(ctx context.Context) error {
	if w.res.Link.State().Drops != w.drops { // NATS may have been restored: the next session begins with a full check
		return errorpolicy.FromNATS(nats.ErrDisconnected)
	}
	for _, t := range w.tables {
		if err := w.streams.byName[t.StreamName].check(ctx, t.Stream, true); err != nil {
			return err
		}
	}
	return nil
}
