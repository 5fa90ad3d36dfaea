package poller

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// lockedTryEvery is the least time between two tries at outboxes that may still be locked, however many there are. So such tries take only a
// small part of the first worker's time.
const lockedTryEvery = time.Second

// retrySetbacks tries the outboxes again that are set back, as far as that is due.
func (c *chores) retrySetbacks(ctx context.Context) (done passResult, err error) {
	due, err := c.dueSetbacks(ctx)
	if err != nil || len(due) == 0 {
		return done, err
	}

	// A table that is not open may be polled only after all its checks.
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
		failure := c.tryAgain(ctx, t, ids, &done)
		if failure == nil {
			c.setbacks.end(t.Table.Name)
		} else if err := c.contain(ctx, t, failure); err != nil {
			return done, fmt.Errorf("publish rows of %s: %w", t.Table.Name, err)
		}
	}
	return done, nil
}

// dueSetbacks returns the outboxes to try now: those whose lock has ended, those that have failed and waited out their back-off, and at most one
// that may still be locked. That one is tried although pg_locks shows a lock, because writers that lock the table briefly, one after the other,
// let a waiting poller in.
func (c *chores) dueSetbacks(ctx context.Context) (due []*table, err error) {
	now := time.Now()
	if now.Sub(c.retriedAt) < retryFirst || !slices.ContainsFunc(c.tables, c.setbacks.has) {
		return nil, nil
	}
	c.retriedAt = now
	locked, err := findLocked(ctx, c.sql, c.res.Source)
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

// tryAgain does with an open table what a pass would, and adds the result to done. It always takes the table's locks.
func (c *chores) tryAgain(ctx context.Context, t *table, ids idsReader, done *passResult) error {
	if err := c.showPresence(ctx); err != nil {
		return err
	}
	if err := c.checkMapping(ctx, t, ids); err != nil {
		return err
	}

	if !c.mayPoll(t) || c.waitsForParking() {
		if err := c.setPolling(ctx, true); err != nil {
			return err
		}
		_, err := c.lockTable(ctx, t)
		return err
	}
	t.lockedAt = time.Time{}
	n, again, err := c.poll(ctx, t)
	done.add(n, again)
	return err
}
