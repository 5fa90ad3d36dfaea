package inbox

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// session is the time during which this instance is the active one.
//
// Its workers have two contexts. starting ends at a stop or an error, and no event begins after that. handling ends only at an error, so
// that a stop lets the running handlers finish.
type session struct {
	*Consumer
	lease *lease
	// share is nil without partitions.
	share  *share
	stream jetstream.Stream
	// until is the stream's last sequence when the session began.
	until uint64
	queue *queue
	// keepIDs is how long the ids of events are kept, by the stream's max_age when the session began. 0 means no limit.
	keepIDs time.Duration
	// block is the block of the table processed at which removeIDs continues.
	block int64
	// blocks is the size of that table.
	blocks int64
	reader atomic.Pointer[reader]
	// seen is the next lease.seen. What the stream has dropped up to here is counted already.
	seen atomic.Uint64
	// reported is stats.missed as it was last logged.
	reported uint64
	// gaps holds what the stream has dropped, until noteGaps has recorded it.
	gaps   []gap
	gapsMu sync.Mutex
	// blocked means that failed events filled the table at the last beat.
	blocked bool
	// contested is set if another instance was being refused at the last beat.
	contested bool
	// sender is nil unless the events go to a receiver.
	sender *sender
}

// session stands by until this instance is the active one, and then applies events until ctx ends or an error occurs.
func (c *Consumer) session(ctx context.Context) error {
	conn, release, err := c.connect(ctx)
	if err != nil {
		return err
	}
	defer release()
	if c.cfg.Partitions > 0 {
		return c.participate(ctx, conn)
	}
	l, err := c.acquire(ctx, conn)
	if err != nil {
		return err
	}
	return c.serve(ctx, conn, l, nil)
}

// serve applies events under a lease, and saves the position at the end. sh is nil without partitions. The last save happens also after an
// error or the end of ctx, except when an instance without partitions was taken over. The session's error takes precedence over that of the
// save.
func (c *Consumer) serve(ctx context.Context, conn Store, l *lease, sh *share) (err error) {
	c.stats.readUntil.Store(0)
	c.stats.parkedRead.Store(false)
	c.stats.lagRead.Store(false)
	c.stats.active.Store(true)
	defer c.stats.active.Store(false)

	s := &session{Consumer: c, lease: l, share: sh, reported: c.stats.missed.Load(), block: rand.Int64N(1 << 20)}
	done, seen := l.done, l.seen
	if err = s.begin(ctx, conn); err == nil {
		c.log.Info("consumer active", "stream", c.cfg.Stream, "sequence", l.done.seq, "workers", c.cfg.Workers)
		err = s.run(ctx, conn)
		s.reportMissed()
	}
	if s.queue != nil {
		done, seen = s.queue.position(), s.seen.Load()
	}
	if errors.Is(err, errTakenOver) && sh == nil { // a member may still have its partitions
		return err
	}

	l.interrupted = triesAgain(ctx, c.js)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), c.expiry)
	defer cancel()
	saveErr := s.save(ctx, conn, done, seen, true)
	if err == nil {
		err = saveErr
	}
	return err
}

// begin opens the stream, and records what has changed since the last session.
func (s *session) begin(ctx context.Context, conn Store) error {
	if err := s.reportChangedSubjects(ctx, conn); err != nil { // first, because the table no longer has the former ones
		return err
	}
	if err := s.open(ctx); err != nil {
		return err
	}
	return s.noteStart(ctx, conn)
}

// connect prepares a session, and reserves a connection: the lease must not depend on whether the workers leave one.
func (c *Consumer) connect(ctx context.Context) (conn Store, release func(), err error) {
	defer c.reportStall(func() {
		c.log.Error("consumer cannot start: check that PostgreSQL and NATS answer, and that the pool has a free connection")
	})()
	if err := c.prepare(ctx); err != nil {
		return nil, nil, err
	}
	return c.store.reserve(ctx)
}

// run applies events. It returns when all of its goroutines have ended, with the error that ended them. That is nil if ctx ended them:
// errors after a stop are dropped. The heartbeat ends after the workers, so that the lease is renewed while they finish.
func (s *session) run(ctx context.Context, conn Store) error {
	// An event that was begun is finished after ctx has ended. An error ends everything.
	handling, fail := context.WithCancelCause(context.WithoutCancel(ctx))
	defer fail(nil)
	starting, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(handling, stop)()

	var workers, others sync.WaitGroup
	start := func(group *sync.WaitGroup, work func() error) {
		group.Go(func() {
			if err := work(); err != nil && starting.Err() == nil {
				fail(err)
			}
		})
	}
	start(&others, func() error { return s.read(starting) })
	start(&others, func() error { return every(starting, s.watch, s.lookAtStream) })
	start(&others, func() error { return every(starting, s.clean, s.removeIDs) })
	if s.receiver != nil {
		s.sender = newSender(s, starting, handling)
		start(&workers, func() error { return s.sender.dispatch(func(work func() error) { start(&workers, work) }) })
	} else {
		for range s.cfg.Workers {
			start(&workers, func() error { return s.work(starting, handling) })
		}
	}
	saving, saved := context.WithCancel(handling)
	defer saved()
	start(&others, func() error {
		return every(saving, s.beat, func(ctx context.Context) error { return s.heartbeat(ctx, conn) })
	})
	workers.Wait()
	saved()
	others.Wait()
	return context.Cause(handling)
}

// every calls f at intervals until ctx ends or f returns an error.
func every(ctx context.Context, interval time.Duration, f func(context.Context) error) error {
	for wait(ctx, interval) {
		if err := f(ctx); err != nil {
			return err
		}
	}
	return nil
}

// heartbeat saves the position, which renews the lease. It also updates the statistics, and releases the parked events that are due. conn
// is the reserved connection. An error ends the session.
func (s *session) heartbeat(ctx context.Context, conn Store) error {
	// A statement that is cancelled would close the connection, which is still needed to give up the lease.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.expiry)
	defer cancel()
	read := false
	defer func() { s.stats.parkedRead.Store(read) }()
	began := time.Now()
	if err := s.save(ctx, conn, s.queue.position(), s.seen.Load(), false); err != nil {
		return err
	}
	table, err := s.lease.parked(ctx, conn)
	if err != nil {
		return err
	}
	s.reportContest(ctx, conn)

	var counted parkedTable
	if s.share.reportsTotals() {
		counted = table
	}
	s.stats.parked.Store(counted.failed)
	s.stats.waiting.Store(counted.waiting)
	s.stats.oldestWaiting.Store(counted.oldestWaiting)
	read = true

	s.queue.release(slices.DeleteFunc(table.due, s.share.foreign)...)
	s.limitReading(table)
	if s.sender != nil {
		s.sender.renewed(ctx, conn, began)
	}
	return nil
}

// limitReading stops reading while the table is full. That is a problem only if failed events hold up all of it: a backlog drains by
// itself. The table is tidegate_inbox.parked, and its limit is Config.MaxParked. Without that problem it clears Stats.Problem, once the
// session has a reader.
func (s *session) limitReading(table parkedTable) {
	full := table.failed+table.waiting >= int64(s.cfg.MaxParked)
	s.queue.pause(full)

	wasBlocked := s.blocked
	s.blocked = full && !table.drains
	if s.receiver != nil {
		s.receiver.SetFull(s.blocked)
	}
	if s.blocked {
		s.setProblem("too many parked events")
	} else if s.reader.Load() != nil {
		s.clearProblem()
	}

	switch {
	case s.blocked && !wasBlocked:
		s.log.Error("too many parked events: reading stops until some are retried or discarded", "parked", table.failed, "waiting", table.waiting)
	case wasBlocked && !s.blocked:
		s.log.Info("reading continues", "parked", table.failed, "waiting", table.waiting)
	}
}

// removeSQL deletes old ids from a range of blocks, so it needs no index that every event would have to maintain. It keeps those of
// events beyond the saved position, which may be read again. The minute allows for clocks that differ.
const removeSQL = `WITH old AS (DELETE FROM tidegate_inbox.processed
		WHERE consumer = $1 AND at < now() - $2 * interval '1 ms' AND ctid >= $3::text::tid AND ctid < $4::text::tid
			AND at < (SELECT to_timestamp(stored / 1e9) - interval '1 min' FROM tidegate_inbox.reader WHERE consumer = $1) RETURNING 1)
	SELECT count(*), pg_relation_size('tidegate_inbox.processed') / current_setting('block_size')::int FROM old WHERE ` + limitIdleSQL

// removeIDs removes old ids from the next part of the table processed, so that a day covers all of it. It waits until the
// events that a former instance may have applied without saving the position have been read again. It always returns nil, because an error
// would end the session. After a failure the next call tries the same part.
func (s *session) removeIDs(ctx context.Context) error {
	finished := s.hasCaughtUp()
	if s.keepIDs == 0 || !finished || s.share.behind(min(s.until, s.queue.position().seq)) {
		return nil
	}
	keep := s.idLifetime(time.Duration(s.stats.maxAge.Load())) // max_age may have been raised or lifted since
	if keep == 0 {
		return nil
	}
	keep = max(keep, s.keepIDs)

	const least = 1000
	var removed, blocks int64
	next := s.block + max(least, s.blocks/int64(24*time.Hour/s.clean))
	err := query(ctx, s.store, []any{&removed, &blocks}, removeSQL, s.cfg.Name, keep.Milliseconds(), tid(s.block), tid(next))
	if err != nil {
		s.log.Warn("remove old ids", "error", err)
		return nil
	}
	s.block = next
	s.blocks = blocks
	if next >= blocks {
		s.block = 0
	}
	return nil
}

// hasCaughtUp reports whether every event is finished that the stream had for this session when it began.
func (s *session) hasCaughtUp() bool {
	if s.queue.position().seq >= s.until {
		return true
	}
	// The last messages may have other subjects, so that the position never reaches them.
	return s.seen.Load() >= s.until && s.queue.length() == 0
}

func tid(block int64) string { return fmt.Sprintf("(%d,0)", block) }
