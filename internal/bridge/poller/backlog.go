package poller

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

// showBacklog updates the number of unpublished rows and the age of the oldest, every monitor.interval.
func (c *chores) showBacklog(ctx context.Context) error {
	if time.Since(c.countedAt) < c.res.Config.Monitor.Interval {
		return nil
	}
	c.countedAt = time.Now()

	// A count that waited for a locked outbox would stop the others, and leave its last numbers standing.
	if err := c.setPolling(ctx, true); err != nil {
		return err
	}
	all, err := c.counter.Count(ctx, c.sql, c.countedTables())
	if err == nil {
		c.res.Metrics.Slot.ShowBacklog(all)
		return nil
	}
	c.res.Metrics.Slot.ShowUncounted(err)
	if pgsession.IsLockTimeout(err) { // the next batch reports the lock
		return nil
	}
	return err
}

// countedTables returns the tables with the statements that the batches use now.
func (c *chores) countedTables() (all []polled.Table) {
	for _, t := range c.tables {
		all = append(all, polled.Table{Name: t.Table.Name, Described: t.described, SQL: t.sql, FindsPending: t.findsPending, Behind: c.timeBehind(t)})
	}
	return all
}

// timeBehind returns for how many seconds rows of the table have been left unpublished.
func (c *chores) timeBehind(t *table) slotmonitor.Number {
	var longest time.Duration
	if since := t.behindSince.Load(); since != nil {
		longest = time.Since(*since)
	}
	for _, r := range c.parked.rows {
		if r.Table == t.Table.Name && r.State == parking.Parked {
			longest = max(longest, time.Since(r.ParkedAt))
		}
	}
	return slotmonitor.Number(longest.Seconds())
}
