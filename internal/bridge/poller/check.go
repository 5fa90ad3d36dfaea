package poller

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// lockEvery is how often a table without rows is checked as a batch would check it: for its privileges, locks and columns.
const lockEvery = 5 * time.Second

// poll is that of a worker, after the checks of the table that are due.
func (c *chores) poll(ctx context.Context, t *table) (n int, again bool, err error) {
	checking, limit := newTimeLimit(ctx, c.whyOverdue)
	usable, err := c.checkTable(checking, t)
	if err := limit.end(checking, inPostgres(checking, err)); err != nil || !usable {
		return 0, false, err
	}
	return c.worker.poll(ctx, t)
}

// checkTable makes the checks of a table that are due, and reports whether the table may be searched. No row depends on them,
// because each batch checks the table again. They report a fault before rows meet it, and follow changes of the index.
func (c *chores) checkTable(ctx context.Context, t *table) (usable bool, err error) {
	if err := c.setPolling(ctx, true); err != nil {
		return false, err
	}
	if t.hasRecordedMark() && time.Since(t.indexAt) < indexEvery {
		if time.Since(t.lockedAt) < lockEvery {
			return true, nil
		}
		return c.lockTable(ctx, t)
	}

	if _, locked, err := c.takeLocks(ctx, t, t.beginBatch(), outboxsql.ClaimNone); !locked {
		return false, err
	}
	if intact, err := c.checkMarks(ctx, t); !intact {
		return false, err
	}
	c.endMarkStop(t)
	if err := c.checkIndex(ctx, t); err != nil {
		return false, err
	}
	_, err = c.sql.Exec(ctx, "commit")
	return err == nil, err
}

// checkIndex chooses the statements of a locked table again, if that is due.
func (c *chores) checkIndex(ctx context.Context, t *table) error {
	if time.Since(t.indexAt) < indexEvery {
		return nil
	}
	order, err := t.described.Order()
	if err != nil {
		return err
	}
	access, err := t.described.Access(ctx, c.sql, order.Columns...)
	if err != nil {
		return err
	}
	c.amendOpening(t, func(o *opening) { o.SQL, o.FindsPending = t.described.Polling(access.Indexed), access.FindsPending })
	t.indexAt = time.Now()
	return nil
}
