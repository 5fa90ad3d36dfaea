package poller

import (
	"context"
	"fmt"
	"sync"
	"time"
)

const (
	// lullAfter is how long all outboxes must have had no rows before a lull begins, in which only the first worker polls.
	lullAfter = 2 * time.Second
	// lullSlack is how much later than announced the first worker may poll. After that the lull ends, and the other workers poll too.
	lullSlack = 200 * time.Millisecond
	// keepAliveEvery is how often a waiting worker uses its connection, so that no server or proxy closes it as idle.
	keepAliveEvery = 4 * time.Second
	// keepAliveLead lets a resting worker take over the regular query of listen, by sending it this much earlier than the first worker
	// would. One of them has to send it anyway. So the resting worker's connection is kept alive without an extra statement.
	keepAliveLead = listenEvery / 20
)

// lull saves queries while the outboxes are empty. It is a time in which only the first worker of an instance polls, and the others wait.
// It begins after lullAfter without a row. It ends with the next row, or if the first worker is late with a poll.
//
// A short lull spreads the polls evenly while rows arrive one by one. When a worker begins a pass, those whose last pass was empty wait
// briefly. A poll right after another one would find little, and leave a longer gap afterwards. The workers share it, under mu.
type lull struct {
	// short is how long a short lull lasts: twice poll.min_delay, but at most poll.max_delay.
	short time.Duration

	mu sync.Mutex
	// rowsAt is when a batch last had rows.
	rowsAt time.Time
	// until is when the lull ends, and all workers poll again. The first worker moves it forward as long as it finds no rows.
	until time.Time
	// shortUntil is when the short lull ends. Until then, a worker whose last pass was empty does not begin another.
	shortUntil time.Time
	// ended wakes the waiting workers. It is closed, and replaced by a new channel, whenever a batch has rows.
	ended chan struct{}
}

// extend records that the first worker will poll again after delay, so that the other workers may wait until then. It does nothing if
// a batch has had rows within lullAfter.
func (l *lull) extend(now time.Time, delay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.rowsAt) >= lullAfter {
		l.until = now.Add(delay + lullSlack)
	}
}

// end ends the lull because a batch has rows, and wakes the waiting workers. If the batch has more than one row, it also ends a short
// lull.
func (l *lull) end(now time.Time, rows int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rowsAt = now
	l.until = now
	if rows > 1 {
		l.shortUntil = now
	}
	close(l.ended)
	l.ended = make(chan struct{})
}

// beginShort begins a short lull, so that workers whose last pass was empty do not poll right after the caller. The first worker calls it
// before each pass that follows a rest. For the other workers, enter does the same.
func (l *lull) beginShort(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shortUntil = now.Add(l.short)
}

// enter is called by a worker other than the first, before a pass. It returns how long that worker must still wait, and a channel that
// is closed if rows arrive sooner. published says whether the worker's last pass had rows. Such a worker does not wait for a short
// lull. If the worker may go on at once, enter begins a short lull for the others.
func (l *lull) enter(now time.Time, published bool) (left time.Duration, ended <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	left = l.until.Sub(now)
	if !published {
		left = max(left, l.shortUntil.Sub(now))
	}

	if left <= 0 {
		l.shortUntil = now.Add(l.short)
	}
	return left, l.ended
}

// sitOutLull makes a worker other than the first wait while the outboxes are empty, and the first one polls alone: see lull. Meanwhile it
// sends a query now and then, so that its connection is not closed as idle.
func (w *worker) sitOutLull(ctx context.Context, published bool) error {
	usedAt := time.Now()
	for {
		left, ended := w.lull.enter(time.Now(), published)
		if left <= 0 {
			return nil
		}

		if time.Since(usedAt) >= keepAliveEvery {
			left = min(left, w.presence.untilListening()-keepAliveLead)
			if w.presence.takeTurn(keepAliveLead) {
				if err := w.presence.listen(ctx, w.res, w.db.Conn); err != nil {
					return fmt.Errorf("check an idle connection: %w", err)
				}
				usedAt = time.Now()
				continue
			}
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ended:
		case <-time.After(left):
		}
	}
}
