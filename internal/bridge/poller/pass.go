package poller

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// loop is the life of a worker without chores: it makes pass after pass, and sits out lulls.
func (w *worker) loop(ctx context.Context) error {
	for pace := w.newPace(); ; {
		if err := w.beginPass(ctx, w.agree); err != nil {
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

// beginPass makes the checks that are due before a pass. agree checks the mapping of one table.
func (w *worker) beginPass(ctx context.Context, agree func(context.Context, *table) error) error {
	if err := w.showPresence(ctx); err != nil {
		return err
	}
	if err := w.checkStreams(ctx); err != nil {
		return err
	}
	return w.checkMappings(ctx, agree)
}

// pass calls poll for each outbox that may be polled.
func (w *worker) pass(ctx context.Context, may func(*table) bool, poll func(context.Context, *table) (int, bool, error)) (done passResult, err error) {
	tables := w.tables
	if w.isFull() && !w.parked.retries() {
		tables = nil
		if _, err := w.readParked(ctx); err != nil {
			return done, fmt.Errorf("read parked rows: %w", err)
		}
	}
	for _, t := range tables {
		if !may(t) {
			continue
		}
		n, again, err := poll(ctx, t)
		if err := w.pauseIfDamaged(ctx, err); err != nil {
			return done, fmt.Errorf("publish rows of %s: %w", t.Table.Name, err)
		}
		done.published = done.published || n > 0
		done.more = done.more || again
	}
	w.prove()
	return done, nil
}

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
	return t.agreed && !t.paused && !w.full.waits(t) && t.clash.Load() == nil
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

// checkMappings checks the mapping of each table, if that is due. It also sets table.paused, for a table that depends on a damaged record.
func (w *worker) checkMappings(ctx context.Context, agree func(context.Context, *table) error) error {
	for _, t := range w.tables {
		t.paused = w.res.WaitsForRecord(t.Table.Name)
		if t.paused {
			continue
		}
		err := w.checkMapping(ctx, t, agree)
		t.paused = err != nil
		if err := w.pauseIfDamaged(ctx, err); err != nil {
			return err
		}
	}
	return nil
}

// checkMapping calls agree. The first time that the mapping is agreed, it also records the form of the message ids, and sets t.as.
func (w *worker) checkMapping(ctx context.Context, t *table, agree func(context.Context, *table) error) (err error) {
	if err := agree(ctx, t); err != nil {
		return fmt.Errorf("check the mapping of %s: %w", t.Table.Name, err)
	}
	if t.agreed && t.as.Table == "" { // no instance publishes under the former ids any more
		if err := w.setPolling(ctx, false); err != nil {
			return err
		}
		t.as, err = w.recordIDs(ctx, t)
	}
	return err
}

func (w *worker) recordIDs(ctx context.Context, t *table) (as missing.PublishedAs, _ error) {
	ids, err := w.res.Records().ReadIDs(ctx)
	if err != nil {
		return as, err
	}
	now, err := t.Fitting(ctx, w.sql)
	if err != nil {
		return as, err
	}
	return w.res.Records().RecordIDs(ctx, w.sql, ids, t.Outbox, now)
}

// pauseIfDamaged reports a damaged record that only one outbox depends on. That outbox then waits until the key is written, and the session
// goes on. Any other error is returned. For a damaged record, it also rolls back a transaction that the failed step has left open.
func (w *worker) pauseIfDamaged(ctx context.Context, err error) error {
	if !kvrecord.StopsOneOutbox(err) {
		return err
	}
	w.res.ReportDamage(err)
	return w.rollback(ctx)
}
