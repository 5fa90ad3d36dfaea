package poller

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
)

// lockEvery is how often the first worker takes the locks of a table even if it has no rows. That shows a missing privilege, a lock or
// a changed column before a row needs the table.
const lockEvery = 5 * time.Second

// poll makes the checks of a table that are due (see checkTable), and then polls it as any worker does.
func (c *chores) poll(ctx context.Context, t *table) (n int, again bool, err error) {
	checking, limit := newTimeLimit(ctx, c.whyOverdue)
	usable, err := t.checkTable(checking)
	if err := limit.end(checking, inPostgres(checking, err)); err != nil || !usable {
		return 0, false, err
	}
	return c.worker.poll(ctx, t)
}

// checkTable reports whether a table may be searched for rows. Every lockEvery, it checks privileges, locks and columns. Every indexEvery, or
// if the column of the mark has changed, it also checks the marks. Each batch makes these checks too, so no row depends on them.
// They serve to report a fault while the outbox is empty, and to notice a new or dropped index.
func (t *table) checkTable(ctx context.Context) (usable bool, err error) {
	if err := t.db.setPolling(ctx, true); err != nil {
		return false, err
	}
	if t.hasRecordedMark() && time.Since(t.indexAt) < indexEvery {
		if time.Since(t.lockedAt) < lockEvery {
			return true, nil
		}
		return t.lockTable(ctx)
	}

	if _, locked, err := t.takeLocks(ctx, t.beginBatch(), outboxsql.ClaimNone); !locked {
		return false, err
	}
	if intact, err := t.checkMarks(ctx); !intact {
		return false, err
	}
	t.endMarkStop()
	if err := t.checkIndex(ctx); err != nil {
		return false, err
	}
	_, err = t.db.Exec(ctx, "commit")
	return err == nil, err
}

// lockAhead takes the locks of those outboxes of a group for which checkTable soon would, and compares their columns. It needs two round
// trips for all. An outbox that has failed or changed is left to checkTable.
func (c *chores) lockAhead(ctx context.Context, group []*table) error {
	const lead = lockEvery / 10 // so that no check becomes due while the group is polled
	group = c.worker.companions(group, func(t *table) bool { return c.mayPoll(t) && time.Since(t.lockedAt) >= lockEvery-lead })
	var specs []outboxsql.Spec
	took, err := c.worker.sendTogether(ctx, group, func(batch *pgx.Batch, t *table) {
		t.lockSoon()
		specs = append(specs, t.described.Spec)
		batch.Queue(t.described.Lock())
	})
	if took == nil {
		return err
	}

	reading, limit := newTimeLimit(ctx, c.whyOverdue)
	layouts, err := outboxsql.ReadLayouts(reading, c.db.Conn, specs)
	if err = limit.end(reading, inPostgres(reading, err)); err != nil && (c.db.IsClosed() || !concernsOneOutbox(err)) {
		return err
	}
	for _, t := range group {
		if now, found := layouts[t.described.Name]; found && now.Equal(t.layout) {
			t.lockedAt = time.Now()
		}
	}
	return nil
}

// lockSoon makes the next checkTable take the table's locks.
func (t *table) lockSoon() { t.lockedAt = time.Time{} }

// checkIndex looks every indexEvery whether the table has the index of unpublished rows, and chooses the SQL statements that fit. The
// caller holds the table's lock.
func (t *table) checkIndex(ctx context.Context) error {
	if time.Since(t.indexAt) < indexEvery {
		return nil
	}
	order, err := t.described.Order()
	if err != nil {
		return err
	}
	access, err := outboxsql.ReadAccess(ctx, t.db.Conn, t.described, order.Columns...)
	if err != nil {
		return err
	}
	t.amendOpening(func(o *opening) { o.SQL, o.FindsPending = t.described.Polling(access.Indexed), access.FindsPending })
	t.indexAt = time.Now()
	return nil
}
