package poller

import (
	"context"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
)

// chores is the work that an instance does only once: it carries out requests, asks for its mapping, looks after stopped outboxes, and
// reports health, parked rows and the backlog. It runs between the batches of the first worker, so it needs no connection of its own.
type chores struct {
	*worker
	requests
	counter polled.Counter
	// countedAt is when the backlog was last counted.
	countedAt time.Time
	// followedAt is when followAddress last looked, or when the chores were opened.
	followedAt time.Time
}

// open prepares the first worker, and claims the source. No other worker may run before that.
func (c *chores) open(ctx context.Context) (err error) {
	if err := c.openTables(ctx, c.announceTable); err != nil {
		return err
	}
	if err := c.prepareBucket(ctx); err != nil {
		return err
	}
	c.followedAt = time.Now()
	if err := c.openPublisher(ctx); err != nil {
		return err
	}

	if c.presence.server, err = c.res.Source.ReadServer(ctx, c.sql); err != nil {
		return err
	}
	return c.renewClaim(ctx, &c.presence.server)
}

// prepareBucket makes sure that the source is not published from a slot too, and removes old entries from the bucket. It also records that the
// source is polled, and sets presence.me for all workers.
func (c *chores) prepareBucket(ctx context.Context) (err error) {
	if err := records.Of(c.res.Source, c.res.Conn).CheckKind(ctx); err != nil {
		return err
	}
	if err := records.Of(c.res.Source, c.res.Conn).MarkPolled(ctx); err != nil {
		return err
	}
	if c.presence.me, err = records.Of(c.res.Source, c.res.Conn).AsPoller(ctx); err != nil {
		return err
	}
	return errorpolicy.FromNATS(bucket.RemoveOldPolled(ctx, c.res))
}

// loop is the life of the first worker: it makes pass after pass, with the chores before and after each.
func (c *chores) loop(ctx context.Context) error {
	c.res.Metrics.Active.Set(1)
	c.res.Began()
	c.res.Health.SetRole(health.RoleActive, "")
	c.res.Log.Info("polling", "outboxes", len(c.tables), "source", c.res.Config.Source.Name,
		"hint", "to see an event: tidegate explain ID, or tidegate console")

	for pace := c.newPace(); ; {
		changed, err := c.beforePass(ctx)
		if err != nil {
			return err
		}
		done, err := c.pass(ctx, c.mayPoll, c.poll)
		if err != nil {
			return err
		}
		if err := c.afterPass(ctx); err != nil {
			return err
		}

		done.published = done.published || changed
		delay, rests := pace.after(done)
		if !rests {
			continue
		}
		if c.unproven.Load() == 0 {
			c.lull.extend(time.Now(), delay)
		}
		if err := c.rest(ctx, delay); err != nil {
			return err
		}
		c.lull.beginShort(time.Now())
	}
}

// beforePass does the chores that may let rows go on. It reports whether a request has changed anything.
func (c *chores) beforePass(ctx context.Context) (changed bool, err error) {
	if err := c.beginPass(ctx, c.negotiate); err != nil {
		return false, err
	}
	if changed, err = c.carryOutRequests(ctx); err != nil {
		return false, fmt.Errorf("carry out requests of commands: %w", err)
	}
	return changed, c.checkClashes(ctx)
}

// afterPass does the chores that report.
func (c *chores) afterPass(ctx context.Context) error {
	c.res.Health.Beat()
	c.showParked()
	if err := c.followAddress(ctx); err != nil {
		return err
	}
	if err := c.showBacklog(ctx); err != nil {
		return fmt.Errorf("count unpublished rows: %w", err)
	}
	return nil
}

// mayPoll reports whether the first worker may begin a batch of a table now.
func (c *chores) mayPoll(t *table) bool { return c.isPollable(t) && !t.waitsForMarks() }

// poll is that of a worker, and reports what it has learnt about the table.
func (c *chores) poll(ctx context.Context, t *table) (n int, again bool, err error) {
	stop := t.markStop.Load()
	t.marksIntact = false
	n, again, err = c.worker.poll(ctx, t)
	c.showLock(t)
	if t.marksIntact {
		c.endMarkStop(t, stop)
	}
	return n, again, err
}
