package poller

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/source"
)

const (
	// lullAfter is how long no batch must have had a row before a lull begins.
	lullAfter = 2 * time.Second
	// lullSlack is how long a pass of the first poller may take before the others poll too.
	lullSlack = 200 * time.Millisecond
	// keepAliveEvery is how often a waiting poller uses its connection, so that no server or proxy closes it as idle.
	keepAliveEvery = 5 * time.Second
)

// lull is a time without rows, in which only the first poller of an instance polls. It ends with the next row, or when that poller
// is held up.
type lull struct {
	mu sync.Mutex
	// rowsAt is when a batch last had rows.
	rowsAt time.Time
	// until is when the lull ends unless it is extended.
	until time.Time
	// ended is closed and replaced when a batch has rows.
	ended chan struct{}
}

// extend records that the first poller has completed a pass, and begins the next one after delay.
func (l *lull) extend(now time.Time, delay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.rowsAt) >= lullAfter {
		l.until = now.Add(delay + lullSlack)
	}
}

// end records that a batch has rows, and wakes the waiting pollers.
func (l *lull) end(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.rowsAt = now
	l.until = now
	close(l.ended)
	l.ended = make(chan struct{})
}

// left returns how long the lull still lasts, and a channel that is closed if it ends earlier.
func (l *lull) left(now time.Time) (time.Duration, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.until.Sub(now), l.ended
}

// sitOutLull makes every poller but the first wait while a lull lasts.
func (p *Poller) sitOutLull(ctx context.Context) error {
	usedAt := time.Now()
	for {
		left, ended := p.lull.left(time.Now())
		if p.first || left <= 0 {
			return nil
		}
		if time.Since(usedAt) >= keepAliveEvery {
			if err := p.keepAlive(ctx); err != nil {
				return fmt.Errorf("check an idle connection: %w", err)
			}
			usedAt = time.Now()
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ended:
		case <-time.After(left):
		}
	}
}

func (p *Poller) keepAlive(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	return p.sql.Ping(ctx)
}
