package poller

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/bridge/bucket"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/polled"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// firstWorker is what the chores and the requests may ask of the worker in whose goroutine they run.
type firstWorker interface {
	open(context.Context) error
	beginPass(ctx context.Context, checkMapping func(*table) error) error
	pass(context.Context, aheadFunc, pollFunc) (passResult, error)
	companions(tables []*table, wanted func(*table) bool) []*table
	sendTogether(ctx context.Context, tables []*table, queue func(*pgx.Batch, *table)) (took []time.Duration, err error)
	searchAhead(ctx context.Context, tables []*table, mayPoll func(*table) bool) error
	isPollable(*table) bool
	poll(context.Context, *table) (n int, again bool, err error)
	finishRows(ctx context.Context, t *table, statement string, args ...any) (int, error)
	contain(context.Context, *table, error) error
	stop(t *table, err error, final bool) error
}

// chores is the work that an instance does only once, and not in each worker. It carries out the requests of commands, agrees on the
// mapping with other instances, tries stopped outboxes again, and reports health, parked rows and the backlog. It runs between the
// batches of the first worker, in its goroutine and on its connection. It owns the fields from requests on, and borrows the others.
type chores struct {
	worker     firstWorker
	res        *instance.Resources
	db         *connection
	tables     []*table
	parked     *parkedRows
	records    *batchRecords
	whyOverdue func() error
	presence   *presence
	lull       *lull
	setbacks   *setbacks
	unproven   *atomic.Int32
	// prepared lets the other workers begin. It may be called more than once.
	prepared func()

	requests *requests
	counter  polled.Counter
	// added tells reopen who has marked the rows of an outbox that the source has not polled yet.
	added *earlier.Added
	// removeOld removes the entries of the bucket that open has found to be needless.
	removeOld func(context.Context) error
	// countedAt is when the backlog was last counted.
	countedAt time.Time
	// retriedAt is when dueSetbacks last looked for outboxes to try again. triedLockedAt is when it last chose one that may still be
	// locked.
	retriedAt, triedLockedAt time.Time
	// followedAt is when followAddress last looked for a switchover. At first it is the start of the session.
	followedAt time.Time
	// found gets the result of the search that startFinding has begun. It is nil if there is none. foundAt is when the last one ended.
	found   chan []string
	foundAt time.Time
}

// open checks the outboxes, and opens the first worker. found holds the definitions of the outboxes. A restart calls it beside its question.
func (c *chores) open(ctx context.Context, found survey) (err error) {
	if err := c.openTables(ctx, found); err != nil {
		return err
	}
	if err := c.prepareBucket(ctx, c.presence.question.lock()); err != nil {
		return err
	}
	if c.removeOld, err = bucket.FindOldPolled(ctx, c.res); err != nil {
		return errorpolicy.FromNATS(err)
	}
	if err := c.worker.open(ctx); err != nil {
		return err
	}
	return c.db.setPolling(ctx, false) // for the first checkMapping
}

// begin waits for the question, removes old entries of the bucket, and records in NATS that this PostgreSQL server owns the source. No
// batch may run before that.
func (c *chores) begin(ctx context.Context) error {
	if err := c.presence.question.wait(); err != nil {
		return err
	}
	if err := c.removeOld(ctx); err != nil {
		return errorpolicy.FromNATS(err)
	}
	c.removeOld = nil
	c.followedAt = time.Now()
	return c.presence.claim(ctx, c.res, c.db.Conn)
}

// prepareBucket refuses a source that was published from a slot, and records in the bucket that this one is polled. It sets
// the token by which other instances recognize the source.
func (c *chores) prepareBucket(ctx context.Context, lock *slotlock.Lock) error {
	if err := c.res.Records().CheckKind(ctx); err != nil {
		return err
	}
	if err := c.res.Records().Under(lock).MarkPolled(ctx); err != nil {
		return err
	}
	me, err := c.res.Records().AsPoller(ctx)
	if err != nil {
		return err
	}
	c.presence.identify(me)
	return nil
}

// loop runs the first worker until ctx ends or something fails. It makes pass after pass over the outboxes, with the chores before and
// after each.
func (c *chores) loop(ctx context.Context) error {
	if err := c.begin(ctx); err != nil {
		return err
	}
	c.res.Metrics.Active.Set(1)
	c.res.Began()
	c.res.Health.SetRole(health.RoleActive, "")
	c.res.Log.Info("polling", "outboxes", len(c.tables), "source", c.res.Config.Source.Name,
		"hint", "to see an event: tidegate explain ID, or tidegate console")

	for pace := newPace(c.res.Config.Poll); ; {
		ids := c.idsOnce(ctx)
		if err := c.worker.beginPass(ctx, func(t *table) error { return c.checkMapping(ctx, t, ids) }); err != nil {
			return err
		}
		c.prepared()

		before, err := c.beforePass(ctx)
		if err != nil {
			return err
		}
		done, err := c.worker.pass(ctx, c.askAhead, c.pollInPass)
		if err != nil {
			return err
		}
		if err := c.afterPass(ctx); err != nil {
			return err
		}

		done.published, done.more = done.published || before.published, done.more || before.more
		delay, rests := pace.after(done)
		if !rests {
			continue
		}
		c.extendLull(delay)
		if err := c.rest(ctx, delay); err != nil {
			return err
		}
		c.lull.beginShort(time.Now())
	}
}

// beforePass does the chores that may free waiting rows: it tries stopped outboxes again, and carries out requests such as a retry. If a
// request has changed anything, it sets done.published, so that the next pass follows soon.
func (c *chores) beforePass(ctx context.Context) (done passResult, err error) {
	if done, err = c.retrySetbacks(ctx); err != nil {
		return done, err
	}

	changed, err := c.requests.carryOutRequests(ctx)
	if err != nil {
		return done, fmt.Errorf("carry out requests of commands: %w", err)
	}
	retried, err := c.retryFoundFeatures(ctx)
	if err != nil {
		return done, fmt.Errorf("retry parked rows: %w", err)
	}
	done.published = done.published || changed || retried
	return done, c.checkClashes(ctx)
}

// afterPass does the chores that follow a pass. It reports health, parked rows and the backlog, and looks for a switchover of
// PostgreSQL.
func (c *chores) afterPass(ctx context.Context) error {
	c.res.Health.Beat()
	c.parked.show()
	if err := c.followAddress(ctx); err != nil {
		return err
	}
	if err := c.showBacklog(ctx); err != nil {
		return fmt.Errorf("count unpublished rows: %w", err)
	}
	return nil
}

// askAhead is the aheadFunc of the first worker.
func (c *chores) askAhead(ctx context.Context, group []*table) error {
	c.extendLull(0)
	if err := c.lockAhead(ctx, group); err != nil {
		return err
	}
	c.extendLull(0)
	return c.worker.searchAhead(ctx, group, c.mayPoll)
}

// pollInPass polls one outbox for the first worker, unless no batch of it may begin now. While there are no rows, the other workers rest as
// long as the first one keeps telling them that it polls: see lull. It tells them before each outbox. Otherwise their rest would end during
// a pass over many outboxes, and they would all poll too.
func (c *chores) pollInPass(ctx context.Context, t *table) (n int, again bool, err error) {
	if !c.mayPoll(t) {
		return 0, false, nil
	}
	c.extendLull(0)
	return c.poll(ctx, t)
}

// extendLull tells the other workers that the first one polls next after delay, so that they can rest while there are no rows. It does
// nothing until each worker has completed one pass, because only then does the session count as working.
func (c *chores) extendLull(delay time.Duration) {
	if c.unproven.Load() == 0 {
		c.lull.extend(time.Now(), delay)
	}
}

// mayPoll reports whether the first worker may begin a batch of a table now. Unlike the other workers, it may also try an outbox that is
// stopped for lost marks, once it is time to check that again.
func (c *chores) mayPoll(t *table) bool { return c.worker.isPollable(t) && !t.waitsForMarks() }

// rest makes the first worker sleep between two passes. It wakes up to call presence.show whenever that is due, so that a starting
// instance still gets its answer. It returns early only with an error.
func (c *chores) rest(ctx context.Context, lasts time.Duration) error {
	end := time.Now().Add(lasts)
	for {
		pause := min(listenEvery, c.presence.untilListening())
		if max(pause, 0) >= time.Until(end) {
			break
		}
		if err := retry.Sleep(ctx, pause); err != nil {
			return err
		}
		if err := c.presence.show(ctx, c.res, c.db.Conn); err != nil {
			return err
		}
	}
	return retry.Sleep(ctx, time.Until(end))
}
