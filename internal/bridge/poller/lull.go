package poller

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgsession"
	"github.com/tidegate-cdc/tidegate/internal/source"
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
// While rows come one by one, there is also a short lull after each pass, for the other pollers whose last pass was empty. A poll
// right after another one finds little, and polls that are spread evenly let rows wait less.
type lull struct {
	// loans has the requests of the bridge's watchers for a connection, which the waiting pollers serve.
	loans pgsession.Loans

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

// pauseUntil begins a short lull. Any poller calls it after a pass that has published at most one row.
func (l *lull) pauseUntil(end time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shortUntil = end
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

// left returns how long the lull still lasts, and a channel that is closed if it may end earlier. published is the result of the caller's last pass.
func (l *lull) left(now time.Time, published bool) (time.Duration, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if published {
		return l.until.Sub(now), l.ended
	}
	return max(l.until.Sub(now), l.shortUntil.Sub(now)), l.ended
}

// sitOutLull makes every poller but the first wait while a lull lasts. Meanwhile it keeps its connection alive, and lends it.
func (p *Poller) sitOutLull(ctx context.Context, published bool) error {
	usedAt := time.Now()
	for {
		left, ended := p.lull.left(time.Now(), published)
		if p.first || left <= 0 {
			return p.setLendable(ctx, false)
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
	if err := p.setLendable(ctx, true); err != nil {
		loan.Refuse()
		return err
	}
	if returned := loan.Grant(ctx, p.sql); !returned {
		p.sql = nil
		return ctx.Err()
	}
	return nil
}

// setLendable gives the connection the settings that a borrower expects, or those for polling, unless it has them.
func (p *Poller) setLendable(ctx context.Context, lendable bool) error {
	if p.lendable == lendable {
		return nil
	}
	p.lendable = lendable

	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	if lendable {
		return pgsession.Set(ctx, p.sql.PgConn(), usualSettings...)
	}
	return pgsession.Set(ctx, p.sql.PgConn(), pollingSettings...)
}
