package poller

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
)

const (
	// lullAfter is how long no batch must have had a row before a lull begins.
	lullAfter = 2 * time.Second
	// lullSlack is how long a pass of the first poller may take before the others poll too.
	lullSlack = 200 * time.Millisecond
	// keepAliveEvery is how often a waiting poller uses its connection, so that no server or proxy closes it as idle.
	keepAliveEvery = 4 * time.Second
	// keepAliveLead is how much earlier than the first poller such a poller listens. Listening serves to use its connection.
	keepAliveLead = listenEvery / 20
)

// lull is a time without rows, in which only the first poller of an instance polls. It ends with the next row, or when that poller
// is held up.
//
// While rows come one by one, each pass also begins a short lull, for the other pollers whose last pass was empty. A poll
// right after another one finds little, and polls that are spread evenly let rows wait less.
type lull struct {
	// loans has the requests of the bridge's watchers for a connection, which the waiting pollers serve.
	loans pgsession.Loans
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

// extend records that the first poller has completed a pass, and begins the next one after delay.
func (l *lull) extend(now time.Time, delay time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now.Sub(l.rowsAt) >= lullAfter {
		l.until = now.Add(delay + lullSlack)
	}
}

// end records that a batch has rows, and wakes the waiting pollers. Several rows end a short lull too.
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

// enter returns how long a poller must still wait, and a channel that is closed if that may end earlier. published is the result of the
// poller's last pass. If the poller need not wait, its next pass begins a short lull.
func (l *lull) enter(now time.Time, first, published bool) (left time.Duration, ended <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case first:
	case published:
		left = l.until.Sub(now)
	default:
		left = max(l.until.Sub(now), l.shortUntil.Sub(now))
	}

	if left <= 0 {
		l.shortUntil = now.Add(l.short)
	}
	return left, l.ended
}

// sitOutLull makes every poller but the first wait while a lull lasts. Meanwhile it keeps its connection alive, and lends it.
func (p *Poller) sitOutLull(ctx context.Context, published bool) error {
	usedAt := time.Now()
	for {
		left, ended := p.lull.enter(time.Now(), p.first, published)
		if left <= 0 {
			return nil
		}

		if time.Since(usedAt) >= keepAliveEvery {
			left = min(left, p.presence.untilListening()-keepAliveLead)
			if p.presence.takeTurn(keepAliveLead) {
				if err := p.listen(ctx); err != nil {
					return fmt.Errorf("check an idle connection: %w", err)
				}
				usedAt = time.Now()
				continue
			}
		}

		select {
		case <-ctx.Done():
			return ctx.Err()
		case loan := <-p.lull.loans:
			if err := p.lend(ctx, loan); err != nil {
				return fmt.Errorf("lend an idle connection: %w", err)
			}
		case <-ended:
		case <-time.After(left):
		}
	}
}

// lend lends the connection until it is returned. If the session ends before that, the borrower closes it, and p.sql becomes nil.
func (p *Poller) lend(ctx context.Context, loan *pgsession.Loan) error {
	if err := p.setPolling(ctx, false); err != nil {
		loan.Refuse()
		return err
	}
	if returned := loan.Grant(ctx, p.sql); !returned {
		p.sql = nil
		return ctx.Err()
	}
	if p.sql.IsClosed() { // as after a timeout of the borrower, which must not end the session
		return p.reconnect(ctx)
	}
	return nil
}

// reconnect replaces the connection. It returns errorpolicy.ErrMoved if the new one leads to another server than the session's.
func (p *Poller) reconnect(ctx context.Context) (err error) {
	if p.sql, err = p.res.Source.ConnectSQL(ctx, "poll"); err != nil {
		return err
	}
	here, err := p.res.Source.ReadServer(ctx, p.sql)
	if err == nil && !here.Is(&p.presence.server) {
		return errorpolicy.ErrMoved
	}
	return err
}
