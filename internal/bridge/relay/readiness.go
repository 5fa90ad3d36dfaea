package relay

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/owner"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

const (
	// checkEvery is the interval at which a standby asks both servers, and at which failed checks of the configuration are repeated.
	checkEvery = 2 * time.Second
	// recheckAfter is how long passed checks of the configuration hold.
	recheckAfter = 15 * time.Second
	// stalledAfter is how long the active bridge may go without progress before a standby says so.
	stalledAfter = 10 * time.Second
)

// standbyCheck is what a standby remembers between two checks.
type standbyCheck struct {
	relay  *Relay
	sql    source.LazySQL
	server *slot.Server

	// unfit is the result of the last check of the configuration.
	unfit error
	// due is when the configuration is checked again.
	due time.Time

	// progress is how far the checkpoint shows the active bridge to be, and movedAt is when it last moved or had nothing to do.
	progress string
	movedAt  time.Time
	// walEnd is where the WAL ended at the previous check.
	walEnd decoder.LSN
}

// checkStandby reports whether this instance could take over, and whether the active one makes progress, until ctx ends. Meanwhile no
// other goroutine may use the connection to NATS.
func (b *Relay) checkStandby(ctx context.Context, srv *slot.Server) {
	h := b.health
	c := standbyCheck{relay: b, sql: b.source.LazySQL("standby check"), server: srv}
	defer c.sql.Close(ctx)
	defer h.Carry(health.ProblemSetup)
	defer h.Degrade(health.ProblemActive, "")
	defer h.Degrade(health.ProblemShared, "")
	// After a failed session, the slot may be held for a moment by that session, or by an instance that fails in the same way.
	if h.Reported(health.ProblemSession) && retry.Sleep(ctx, checkEvery) != nil {
		return
	}
	for {
		err := c.run(ctx)
		if ctx.Err() != nil {
			return
		}
		if b.showFitness(err) {
			h.Prove()
		}
		if retry.Sleep(ctx, checkEvery) != nil {
			return
		}
	}
}

// run returns why this instance could not take over, or nil. It asks both servers each time, and may replace the connection to NATS. The checks
// of the configuration run only when c.due has passed; in between, their last result is returned.
func (c *standbyCheck) run(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	b, r := c.relay, c.relay.Resources
	b.closeRefused()
	if err := b.dialNATS(ctx); err != nil {
		r.Link.Unreached(err)
		return err
	}

	cp, err := owner.ReadCheckpoint(ctx, r.Conn, r.Config.Source.Name)
	if err != nil {
		return errorpolicy.FromNATS(cmp.Or(r.Link.State().Fatal, err))
	}
	if cp == nil {
		return fmt.Errorf("another process holds slot %s, and NATS has no checkpoint of source %q", r.Source.Slot.Slot, r.Config.Source.Name)
	}
	if history.Relate(cp, history.Named(c.server, r.Source.Slot.Slot)).Foreign() {
		return history.OfAnother(cp, b.identity(c.server))
	}
	r.Copying.Store(cp.Phase != "")

	sql, err := c.sql.Conn(ctx)
	if err != nil {
		return err
	}
	if err := c.watchActive(ctx, sql, cp); err != nil {
		return err
	}

	if began := time.Now(); began.After(c.due) {
		shared, err := b.fitness.Standby(ctx, sql, r.Conn, cp)
		r.Health.Degrade(health.ProblemShared, strings.Join(shared, "; "))
		c.unfit = b.checkOutboxesKept(cp)
		if c.unfit == nil {
			c.unfit = err
		}
		c.due = began.Add(3 * time.Since(began)) // slow checks take at most a third of the time
		if c.unfit == nil {
			c.due = c.due.Add(recheckAfter)
		}
	}
	return c.unfit
}

// watchActive reports an active bridge whose checkpoint stays behind the WAL, and does not move. It compares with the end of the WAL at the
// previous call, which the bridge has had time to reach. The finding goes to the health report, and is no error.
func (c *standbyCheck) watchActive(ctx context.Context, sql *pgx.Conn, cp *publish.Checkpoint) error {
	progress := fmt.Sprint(cp.Confirmable, cp.Position)
	if cp.Phase != "" { // rows that are read from their tables move only the streams
		progress = fmt.Sprint(cp.Streams)
	}
	if progress != c.progress || cp.Confirmable >= c.walEnd {
		c.progress, c.movedAt = progress, time.Now()
	}
	why := ""
	if time.Since(c.movedAt) >= stalledAfter {
		why = "it has saved no progress since " + c.movedAt.UTC().Format(time.RFC3339) + ", although the database has changed"
	}
	c.relay.health.Degrade(health.ProblemActive, why)
	var end string
	err := sql.QueryRow(ctx, "SELECT pg_current_wal_flush_lsn()::text").Scan(&end)
	if err == nil {
		c.walEnd, err = decoder.ParseLSN(end)
	}
	return err
}

// checkPoller keeps a new polling instance unready while it lacks something that only its first row would show. It does not keep it from
// polling. A failed check is repeated until stop is called.
func (b *Relay) checkPoller(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := func() bool {
		err := b.fitness.FirstRow(ctx, b.conn())
		return ctx.Err() != nil || b.showFitness(err)
	}
	var checking sync.WaitGroup
	needsCheck := !b.oneShot && !b.health.WasReady()
	if needsCheck && !done() {
		checking.Go(func() {
			for retry.Sleep(ctx, checkEvery) == nil {
				if done() {
					return
				}
			}
		})
	}
	return func() {
		cancel()
		checking.Wait()
	}
}

// showFitness reports the result of a check, and returns whether it has passed.
func (b *Relay) showFitness(err error) bool {
	h := b.health
	if err == nil {
		h.Clear(health.ProblemSetup)
		return true
	}
	if !h.Reported(health.ProblemSetup) {
		b.log.Warn("this instance could not publish; checking again", "error", err, "hint", fitness.Hint(err))
	}
	h.ReportCause(health.ProblemSetup, err.Error(), errorpolicy.Cause(err))
	return false
}
