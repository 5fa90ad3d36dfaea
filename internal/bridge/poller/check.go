package poller

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// lockEvery is how often the first worker takes the locks of a table even if it has no rows. That shows a missing privilege, a lock or
// a changed column before a row needs the table.
const lockEvery = 5 * time.Second

// poll makes the checks of a table that are due (see checkTable), and then polls it as any worker does.
func (c *chores) poll(ctx context.Context, t *table) (n int, again bool, err error) {
	checking, limit := newTimeLimit(ctx, c.whyOverdue)
	usable, err := c.checkTable(checking, t)
	if err := limit.end(checking, inPostgres(checking, err)); err != nil || !usable {
		return 0, false, err
	}
	return c.worker.poll(ctx, t)
}

// checkTable reports whether a table may be searched for rows. Every lockEvery, it checks privileges, locks and columns. Every indexEvery, or
// if the column of the mark has changed, it also checks the marks. Each batch makes these checks too, so no row depends on them.
// They serve to report a fault while the outbox is empty, and to notice a new or dropped index.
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

// checkIndex looks every indexEvery whether the table has the index of unpublished rows, and chooses the SQL statements that fit. The
// caller holds the table's lock.
func (c *chores) checkIndex(ctx context.Context, t *table) error {
	if time.Since(t.indexAt) < indexEvery {
		return nil
	}
	order, err := t.described.Order()
	if err != nil {
		return err
	}
	access, err := outboxsql.ReadAccess(ctx, c.sql, t.described, order.Columns...)
	if err != nil {
		return err
	}
	c.amendOpening(t, func(o *opening) { o.SQL, o.FindsPending = t.described.Polling(access.Indexed), access.FindsPending })
	t.indexAt = time.Now()
	return nil
}
