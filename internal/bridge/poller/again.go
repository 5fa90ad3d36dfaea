package poller

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// lockedTryEvery is the least time between two tries at outboxes that may still be locked, however many there are. Such a try can wait for
// the whole lock_timeout, and the first worker publishes nothing meanwhile.
const lockedTryEvery = time.Second

// retrySetbacks polls each outbox that is set back, because it was locked or has failed, if its turn has come (see dueSetbacks). If that
// works, the setback ends, and all workers poll the outbox again.
func (c *chores) retrySetbacks(ctx context.Context) (done passResult, err error) {
	due, err := c.dueSetbacks(ctx)
	if err != nil || len(due) == 0 {
		return done, err
	}

	// A table that has failed, or was never opened, must pass the checks of a start again before it is polled. One that was only locked
	// need not.
	var open, closed []*table
	for _, t := range due {
		if b, _ := c.setbacks.of(t); b.reopens || t.described == nil {
			closed = append(closed, t)
		} else {
			open = append(open, t)
		}
	}
	reopened, err := c.reopen(ctx, closed)
	if err != nil {
		return done, err
	}

	ids := c.idsOnce(ctx)
	for _, t := range slices.Concat(open, reopened) {
		began := time.Now()
		failure := c.tryAgain(ctx, t, ids, &done)
		if failure == nil {
			c.setbacks.end(t.Table.Name)
		} else if err := c.worker.contain(ctx, t, failure); err != nil {
			return done, fmt.Errorf("publish rows of %s: %w", t.Table.Name, err)
		}
		if isRefusedMark(failure) { // each try searches all that the stream has stored since the first, which takes longer and longer
			c.setbacks.rest(t.Table.Name, searchPause*time.Since(began))
		}
	}
	return done, nil
}

// dueSetbacks returns the outboxes that are set back, and are to be tried now:
//
//   - each one whose lock has disappeared from pg_locks;
//   - each one that has failed, and whose back-off is over;
//   - at most one that may still be locked. Writers may lock a table briefly, one after the other. pg_locks then always shows a lock,
//     but a poller that waits for it gets its turn.
func (c *chores) dueSetbacks(ctx context.Context) (due []*table, err error) {
	now := time.Now()
	if now.Sub(c.retriedAt) < retryFirst || !slices.ContainsFunc(c.tables, c.setbacks.has) {
		return nil, nil
	}
	c.retriedAt = now
	locked, err := findLocked(ctx, c.db.Conn, c.res.Source)
	if err != nil {
		return nil, err
	}

	var longestDue *table
	earliest := now
	for _, t := range c.tables {
		b, has := c.setbacks.of(t)
		_, isLocked := locked[t.Table.Name]
		switch {
		case !has || b.final:
		case b.lockSeen && !isLocked:
			due = append(due, t)
		case isLocked && !b.lockSeen:
			c.setbacks.lock(t.Table.Name, true, false)
		case !b.locked && !b.retryAt.After(now):
			due = append(due, t)
		case b.locked && b.retryAt.Before(earliest):
			longestDue, earliest = t, b.retryAt
		}
	}

	if longestDue != nil && now.Sub(c.triedLockedAt) >= lockedTryEvery {
		c.triedLockedAt = now
		due = append(due, longestDue)
	}
	return due, nil
}

// tryAgain tests whether an outbox that is set back works again. It checks the mapping, polls the table once, and adds the result to done.
// The table must have passed the checks of a start.
//
// Sometimes no batch may begin, as while too many rows are parked. It then takes the table's locks instead of polling. If it did nothing, a
// table that is still locked would cause no error, and its setback would end.
func (c *chores) tryAgain(ctx context.Context, t *table, ids idsReader, done *passResult) error {
	if err := c.presence.show(ctx, c.res, c.db.Conn); err != nil {
		return err
	}
	if err := c.checkMapping(ctx, t, ids); err != nil {
		return err
	}

	if !c.mayPoll(t) || c.parked.pausesBatches() {
		if err := c.db.setPolling(ctx, true); err != nil {
			return err
		}
		_, err := t.lockTable(ctx)
		return err
	}
	t.lockSoon()
	n, again, err := c.poll(ctx, t)
	done.add(n, again)
	return err
}
