package start

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/decoder"
	"github.com/tidegate-cdc/tidegate/internal/bridge/fitness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/permissions"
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
	// recheckAfter is how long passed checks of the configuration hold.
	recheckAfter = 15 * time.Second
	// stalledAfter is how long the active bridge may go without progress before a standby says so.
	stalledAfter = 10 * time.Second
)

// standbyCheck is what a standby remembers between two checks.
type standbyCheck struct {
	starter *Starter
	sql     source.LazySQL
	server  *slot.Server

	// unfit is the result of the last check of the configuration.
	unfit error
	// due is when the configuration is checked again.
	due    time.Time
	logins permissions.Logins

	// progress is how far the checkpoint shows the active bridge to be, and movedAt is when it last moved or had nothing to do.
	progress string
	movedAt  time.Time
	// walEnd is where the WAL ended at the previous check.
	walEnd decoder.LSN
}

// checkStandby reports whether this instance could take over, and whether the active one makes progress, until ctx ends. Meanwhile no
// other goroutine may use the connection to NATS.
func (s *Starter) checkStandby(ctx context.Context, srv *slot.Server) {
	h := s.health
	c := standbyCheck{starter: s, sql: s.source.LazySQL("standby check"), server: srv}
	defer c.sql.Close(ctx)
	defer h.Carry(health.ProblemSetup)
	defer h.Degrade(health.ProblemActive, "")
	defer h.Degrade(health.ProblemShared, "")
	// After a failed session, the slot may be held for a moment by that session, or by an instance that fails in the same way.
	if h.Reported(health.ProblemSession) && retry.Sleep(ctx, fitness.CheckEvery) != nil {
		return
	}
	for {
		err := c.run(ctx)
		if ctx.Err() != nil {
			return
		}
		if fitness.Show(s.health, s.log, err) {
			h.Prove()
		}
		if retry.Sleep(ctx, fitness.CheckEvery) != nil {
			return
		}
	}
}

// run returns why this instance could not take over, or nil. It asks both servers each time, and may replace the connection to NATS. The checks
// of the configuration run only when c.due has passed; in between, their last result is returned.
//
// Those checks have no common deadline, because they take longer with each outbox. Each request to NATS has a limit of its own, and ctx
// ends a statement whose answer was lost.
func (c *standbyCheck) run(ctx context.Context) error {
	s, r := c.starter, c.starter.res
	c.logInAgainIfRefused()
	sql, cp, err := c.askServers(ctx)
	if err != nil {
		return err
	}

	if known, _ := history.CatalogOf(cp); known != nil { // the checks of the configuration report a damaged one
		r.ShowDropped(known, cp.Confirmable)
		r.ShowAbsentFeatures(known) // ends the reports of a former session, because a checkpoint does not record an absence
	}

	if began := time.Now(); began.After(c.due) {
		shared, err := s.fitness.Standby(ctx, sql, r.Conn, cp)
		r.Health.Degrade(health.ProblemShared, strings.Join(shared, "; "))
		c.unfit = s.checkOutboxesKept(cp)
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

// logInAgainIfRefused closes the connection to NATS now and then while a permission is missing, because new credentials may have it.
func (c *standbyCheck) logInAgainIfRefused() {
	r := c.starter.res
	refused := errors.Is(c.unfit, nats.ErrPermissionViolation) || r.Health.Reported(health.ProblemPermission)
	if c.logins.Due(refused, time.Now()) {
		r.CloseNATS(fmt.Errorf("logging in again after %w", nats.ErrPermissionViolation))
		c.due = time.Time{}
	}
}

// askServers checks that both servers answer, and that the checkpoint is this slot's. The connection stays c's.
func (c *standbyCheck) askServers(ctx context.Context) (*pgx.Conn, *publish.Checkpoint, error) {
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	s, r := c.starter, c.starter.res
	s.res.CloseRefused()
	if err := s.res.DialNATS(ctx); err != nil {
		r.Link.Unreached(err)
		return nil, nil, err
	}

	cp, err := owner.ReadCheckpoint(ctx, r.Conn, r.Config.Source.Name)
	if err != nil {
		return nil, nil, errorpolicy.FromNATS(cmp.Or(r.Link.State().Fatal, err))
	}
	if cp == nil {
		return nil, nil, fmt.Errorf("another process holds slot %s, and NATS has no checkpoint of source %q", r.Source.Slot.Slot, r.Config.Source.Name)
	}
	if history.Relate(cp, history.Named(c.server, r.Source.Slot.Slot)).Foreign() {
		return nil, nil, history.OfAnother(cp, s.identity(c.server))
	}
	r.Copying.Store(cp.IsCopying())

	sql, err := c.sql.Conn(ctx)
	if err != nil {
		return nil, nil, err
	}
	return sql, cp, c.watchActive(ctx, sql, cp)
}

// watchActive reports an active bridge whose checkpoint stays behind the WAL, and does not move. It compares with the end of the WAL at the
// previous call, which the bridge has had time to reach. The finding goes to the health report, and is no error.
func (c *standbyCheck) watchActive(ctx context.Context, sql *pgx.Conn, cp *publish.Checkpoint) error {
	progress := fmt.Sprint(cp.Confirmable, cp.Position)
	if cp.IsCopying() { // rows that are read from their tables move only the streams
		progress = fmt.Sprint(cp.Streams)
	}
	if progress != c.progress || cp.Confirmable >= c.walEnd {
		c.progress, c.movedAt = progress, time.Now()
	}
	why := ""
	if time.Since(c.movedAt) >= stalledAfter {
		why = "it has saved no progress since " + c.movedAt.UTC().Format(time.RFC3339) + ", although the database has changed"
	}
	c.starter.health.Degrade(health.ProblemActive, why)
	var end string
	err := sql.QueryRow(ctx, "SELECT pg_current_wal_flush_lsn()::text").Scan(&end)
	if err == nil {
		c.walEnd, err = decoder.ParseLSN(end)
	}
	return err
}
