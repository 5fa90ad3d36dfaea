package poller

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
)

// showBacklog counts the unpublished rows, and puts their number and the age of the oldest into the metrics. It does nothing if it has
// counted within monitor.interval.
func (c *chores) showBacklog(ctx context.Context) error {
	if time.Since(c.countedAt) < c.res.Config.Monitor.Interval {
		return nil
	}
	all, err := c.countBacklog(ctx)
	c.countedAt = time.Now()
	if err != nil {
		c.res.Metrics.Slot.ShowUncounted(err)
		return err
	}
	c.res.Metrics.Slot.ShowBacklog(all)
	return nil
}

// countBacklog adds up the unpublished rows of all outboxes. An outbox that is locked or has failed is not read. It is reported as
// uncounted, so that it does not look empty.
func (c *chores) countBacklog(ctx context.Context) (all slotmonitor.Backlog, err error) {
	if err := c.db.setPolling(ctx, true); err != nil { // with the short lock_timeout, a locked outbox cannot stop the chores
		return all, err
	}
	readings, err := c.readAhead(ctx)
	if err != nil {
		return all, err
	}

	var sum polled.Sum
	for _, t := range c.tables {
		if err := c.presence.show(ctx, c.res, c.db.Conn); err != nil {
			return all, err
		}
		if !c.setbacks.has(t) {
			counted := t.adopted.Table
			counted.Behind = t.timeBehind(c.parked)
			var failure error
			if r := readings[t]; r != nil {
				failure = c.counter.AddReading(ctx, c.db.Conn, counted, r, &sum)
			} else {
				failure = c.counter.Add(ctx, c.db.Conn, counted, &sum)
			}
			if failure == nil {
				continue
			}
			if err := c.worker.contain(ctx, t, failure); err != nil {
				return all, err
			}
		}
		if b, has := c.setbacks.of(t); has {
			sum.Skip(b.why, t.timeBehind(c.parked))
		}
	}
	return c.counter.Total(ctx, c.db.Conn, &sum)
}

// readAhead reads the backlogs of the outboxes that can travel together. The others are missing from its result.
func (c *chores) readAhead(ctx context.Context) (map[*table]*polled.Reading, error) {
	all := map[*table]*polled.Reading{}
	for group := range slices.Chunk(c.tables, groupSize) {
		group = c.worker.companions(group, func(t *table) bool { return t.sql.Indexed })
		read := map[*table]*polled.Reading{}
		took, err := c.worker.sendTogether(ctx, group, func(batch *pgx.Batch, t *table) { read[t] = polled.QueueReading(batch, t.adopted.Table) })
		if err != nil {
			return nil, err
		}
		if took != nil {
			maps.Copy(all, read)
		}
	}
	return all, nil
}

// timeBehind returns the lag of an outbox in seconds. That is the longer of two times: since when its batches have left rows
// unpublished, and since when its oldest parked row is parked. It is 0 if neither applies.
func (t *table) timeBehind(parked *parkedRows) slotmonitor.Number {
	longest := parked.longestWait(t)
	if since := t.behindSince.Load(); since != nil {
		longest = max(longest, time.Since(*since))
	}
	return slotmonitor.Number(longest.Seconds())
}
