package poller

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// loop runs a worker that has no chores, until ctx ends or something fails. It repeats passes, each of which polls every
// outbox, and sleeps between them. While the source is idle, it leaves the polling to the first worker: see sitOutLull.
func (w *worker) loop(ctx context.Context) error {
	if err := w.db.setPolling(ctx, true); err != nil { // while it has to wait anyway
		return err
	}
	select {
	case <-w.prepared:
	case <-ctx.Done():
		return ctx.Err()
	}

	for pace := newPace(w.res.Config.Poll); ; {
		if err := w.beginPass(ctx, func(t *table) error { return t.followMapping(ctx) }); err != nil {
			return err
		}
		done, err := w.pass(ctx, w.askAhead, w.pollInPass)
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
	// published is set if the pass has marked or deleted rows. more is set if the next pass should follow without a pause.
	published, more bool
}

// add merges the results of one poll into r: n is the number of its finished rows, and again whether the outbox has more to do.
func (r *passResult) add(n int, again bool) {
	r.published, r.more = r.published || n > 0, r.more || again
}

// pace decides how long a worker rests between two passes: longer each time that it finds nothing, up to poll.max_delay.
type pace struct {
	backoff retry.Backoff
	delay   time.Duration
}

func newPace(poll config.Poll) *pace {
	return &pace{backoff: retry.Backoff{First: poll.MinDelay, Max: poll.MaxDelay}, delay: poll.MinDelay}
}

// after returns whether the worker rests after a pass, and for how long. It does not rest if more is to do. After a pass with rows it
// rests for poll.min_delay, and after each empty one for longer.
func (p *pace) after(done passResult) (delay time.Duration, rests bool) {
	if done.more || done.published {
		p.delay = p.backoff.First
		return p.delay, !done.more
	}
	delay, p.delay = p.delay, p.backoff.Next(p.delay)
	return delay, true
}

// beginPass runs before each pass over the outboxes. It checks the streams for lost messages, and calls checkMapping for each table
// that can be polled. For a table that is set back, it only defends the agreed mapping against other instances: see followMapping.
func (w *worker) beginPass(ctx context.Context, checkMapping func(*table) error) error {
	if err := w.sender.checkStreams(ctx); err != nil {
		return err
	}
	for _, t := range w.tables {
		if err := w.presence.show(ctx, w.res, w.db.Conn); err != nil {
			return err
		}
		t.adopt(w.records)
		check := checkMapping
		switch isSetBack := w.setbacks.has(t); {
		case t.described == nil, isSetBack && !t.agreed:
			continue
		case isSetBack:
			// Keep answering instances that ask for another mapping. Otherwise they would take this one for stopped, and replace its mapping.
			check = func(t *table) error { return t.followMapping(ctx) }
		}
		if err := w.contain(ctx, t, check(t)); err != nil {
			return err
		}
	}
	return nil
}

// pollFunc polls an outbox, or skips it if this worker must not publish it now. It returns how many rows it has marked or deleted, and
// whether the next poll should follow at once.
type pollFunc func(context.Context, *table) (n int, again bool, err error)

// aheadFunc asks PostgreSQL at once for what the polls of a group of outboxes would ask one by one.
type aheadFunc func(ctx context.Context, group []*table) error

// pass polls each outbox once, group by group. It then gives further batches to the outboxes that have a backlog. They get as much extra
// time as polling the other outboxes took, but at most poll.max_delay.
//
// Without that extra time, one busy outbox among 100 idle ones would get only one batch for every 100 empty searches.
func (w *worker) pass(ctx context.Context, ahead aheadFunc, poll pollFunc) (done passResult, err error) {
	if w.parked.pausesBatches() {
		if _, err := w.parked.refresh(ctx); err != nil {
			return done, fmt.Errorf("read parked rows: %w", err)
		}
		w.prove()
		return done, nil
	}

	var (
		behind []*table
		others time.Duration
	)
	for group := range slices.Chunk(w.tables, groupSize) {
		began := time.Now()
		if err := ahead(ctx, group); err != nil {
			return done, err
		}
		others += time.Since(began)

		busy, idle, err := w.visit(ctx, group, poll, &done)
		if err != nil {
			return done, err
		}
		behind, others = append(behind, busy...), others+idle
		for _, t := range group {
			t.ahead = foundAhead{}
		}
	}
	w.prove()

	end := time.Now().Add(min(others, w.res.Config.Poll.MaxDelay))
	for err == nil && len(behind) > 0 && time.Now().Before(end) && !w.parked.pausesBatches() {
		behind, _, err = w.visit(ctx, behind, poll, &done)
	}
	return done, err
}

// visit polls each of some outboxes once, and adds the results to done. behind lists the outboxes that should be polled
// again at once. others is the time spent on the remaining ones.
func (w *worker) visit(ctx context.Context, tables []*table, poll pollFunc, done *passResult) (behind []*table, others time.Duration, err error) {
	for _, t := range tables {
		if err := w.presence.show(ctx, w.res, w.db.Conn); err != nil {
			return nil, 0, err
		}
		t.adopt(w.records)
		if w.setbacks.has(t) {
			w.full.record(t.Outbox, 0, false) // lets a report of a full stream expire, since no batch of this outbox runs to end it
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

// prove records that this worker has completed a pass, unless a stream is full. Once every worker has, it tells Health that the
// session works, which ends the report of the last session's error.
//
// That must not happen sooner. If the same error ends every session, each new session would end its report, and health would never
// show how long the error has lasted.
func (w *worker) prove() {
	if w.proven || w.full.any() {
		return
	}
	w.proven = true
	if w.unproven.Add(-1) == 0 {
		w.res.Health.Prove()
	}
}

// askAhead is the aheadFunc of a worker without chores.
func (w *worker) askAhead(ctx context.Context, group []*table) error {
	return w.searchAhead(ctx, group, w.mayPoll)
}

// pollInPass is the pollFunc of a worker without chores.
func (w *worker) pollInPass(ctx context.Context, t *table) (n int, again bool, err error) {
	if !w.mayPoll(t) {
		return 0, false, nil
	}
	return w.poll(ctx, t)
}

// mayPoll reports whether a worker without chores may begin a batch of a table now. It leaves a paged table (see readPaged) to the first
// worker. In such a table a worker has to read past the blocked rows, and each further worker would repeat that work.
func (w *worker) mayPoll(t *table) bool {
	return w.isPollable(t) && t.markStop.Load() == nil && !t.sql.Paged
}

// isPollable reports whether a worker may publish rows of a table now. It may not in any of these cases:
//
//   - The instances have not agreed on this worker's mapping, or the ids of earlier messages (t.as) are not known yet.
//   - A record of the table in the bucket is damaged.
//   - The stream has just refused a batch because it is full.
//   - The outbox is stopped because of a foreign table: see clash.
func (w *worker) isPollable(t *table) bool {
	return t.agreed && t.as.Table != "" && !t.paused && !w.full.waits(t) && t.clash.Load() == nil
}
