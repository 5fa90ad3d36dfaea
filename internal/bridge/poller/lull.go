package poller

import (
	"context"
	"fmt"
	"sync"
	"time"
)

const (
	// lullAfter is how long no batch must have had a row before a lull begins.
	lullAfter = 2 * time.Second
	// lullSlack is how long the first worker may be late with a poll before the others poll too.
	lullSlack = 200 * time.Millisecond
	// keepAliveEvery is how often a waiting worker uses its connection, so that no server or proxy closes it as idle.
	keepAliveEvery = 4 * time.Second
	// keepAliveLead lets a waiting worker take the next call of listen, by asking this much earlier than the first worker does. That
	// query has to be sent anyway, and so keeps the waiting worker's connection alive at no cost.
	keepAliveLead = listenEvery / 20
)

// lull saves queries while the outboxes are empty. It is a time in which only the first worker of an instance polls, and the others wait.
// It begins after lullAfter without a row. It ends with the next row, or if the first worker is late with a poll.
//
// A short lull spreads the polls evenly while rows arrive one by one. When a worker begins a pass, those whose last pass was empty wait
// briefly. A poll right after another one would find little, and leave a longer gap afterwards.
type lull struct {
	// short is how long a short lull lasts.
	short time.Duration

	mu sync.Mutex
	// rowsAt is when a batch last had rows.
	rowsAt time.Time
	// until is when the lull ends unless it is extended.
	until time.Time
	// shortUntil is when the short lull ends.
	shortUntil time.Time
	// ended is closed and replaced when a batch has rows.
	ended chan struct{}
}

// extend records that the first worker begins its next poll after delay.
func (l *lull) extend(now time.Time, delay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.rowsAt) >= lullAfter {
		l.until = now.Add(delay + lullSlack)
	}
}

// end records that a batch has rows, and wakes the waiting workers. Several rows end a short lull too.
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

// beginShort begins a short lull, because the first worker begins a pass. The other workers do that through enter.
func (l *lull) beginShort(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shortUntil = now.Add(l.short)
}

// enter returns how long a worker must still wait, and a channel that is closed if that may end earlier. published is the result of the
// worker's last pass. If the worker need not wait, its next pass begins a short lull.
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

// sitOutLull makes a worker without chores wait while a lull lasts. Meanwhile it keeps its connection alive.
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
				if err := w.listen(ctx); err != nil {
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
