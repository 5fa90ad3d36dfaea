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
	select {
	case <-w.prepared:
	case <-ctx.Done():
		return ctx.Err()
	}

	for pace := w.newPace(); ; {
		if err := w.beginPass(ctx, w.followMapping); err != nil {
			return err
		}
		done, err := w.pass(ctx, w.pollInPass)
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
		w.adopt(t)
		check := checkMapping
		switch isSetBack := w.setbacks.has(t); {
		case t.described == nil, isSetBack && !t.agreed:
			continue
		case isSetBack: // Without an answer, an instance with another mapping would take this one for stopped, and replace its mapping.
			check = w.followMapping
		}
		if err := w.contain(ctx, t, check(ctx, t)); err != nil {
			return err
		}
	}
	return nil
}

// pollFunc polls an outbox if the caller may. Its results are those of worker.poll.
type pollFunc func(context.Context, *table) (n int, again bool, err error)

// pass polls each outbox. Those with a backlog then get further batches, for as long as the others have taken, and at most for
// poll.max_delay. Otherwise each batch of a backlog would cost a probe of every other outbox.
func (w *worker) pass(ctx context.Context, poll pollFunc) (done passResult, err error) {
	if w.waitsForParking() {
		if _, err := w.readParked(ctx); err != nil {
			return done, fmt.Errorf("read parked rows: %w", err)
		}
		w.prove()
		return done, nil
	}

	behind, others, err := w.visit(ctx, w.tables, poll, &done)
	if err != nil {
		return done, err
	}
	w.prove()

	end := time.Now().Add(min(others, w.res.Config.Poll.MaxDelay))
	for err == nil && len(behind) > 0 && time.Now().Before(end) && !w.waitsForParking() {
		behind, _, err = w.visit(ctx, behind, poll, &done)
	}
	return done, err
}

// visit polls some outboxes once, and adds the results to done. It returns those that have more rows, and the time that the others have taken.
func (w *worker) visit(ctx context.Context, tables []*table, poll pollFunc, done *passResult) (behind []*table, others time.Duration, err error) {
	for _, t := range tables {
		if err := w.showPresence(ctx); err != nil {
			return nil, 0, err
		}
		w.adopt(t)
		if w.setbacks.has(t) {
			w.full.record(t, 0, false) // no batch can show any more that its stream has room
			continue
		}

		began := time.Now()
		n, again, err := poll(ctx, t)
		if err := w.contain(ctx, t, err); err != nil {
			return nil, 0, fmt.Errorf("publish rows of %s: %w", t.Table.Name, err)
		}
		done.add(n, again)
		if again {
			behind = append(behind, t)
		} else {
			others += time.Since(began)
		}
	}
	return behind, others, nil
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

// pollInPass is the pollFunc of a worker without chores. It leaves a paged table alone, because each worker would have to skip the blocked rows
// for itself.
func (w *worker) pollInPass(ctx context.Context, t *table) (n int, again bool, err error) {
	if !w.isPollable(t) || t.markStop.Load() != nil || t.sql.Paged {
		return 0, false, nil
	}
	return w.poll(ctx, t)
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
	for name, stream := range w.allStreams {
		if err := w.streams.byName[name].check(ctx, stream, true); err != nil {
			return err
		}
	}
	return nil
}
