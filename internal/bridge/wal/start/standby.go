package start

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/notice"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/text/pinned"
	"github.com/tidegate-cdc/tidegate/slot"
)

// standBy waits until the slot is free. It then returns instance.ErrStartAgain, so that the start begins again with
// fresh facts. There is no leader election: whichever instance holds the slot publishes.
func (s *Starter) standBy(ctx context.Context, srv *slot.Server) error {
	s.res.Metrics.Active.Set(0)
	s.res.Metrics.Checkpoint.Store(0) // another instance writes the checkpoint now
	s.res.HasRun.Store(true)

	last := 0
	var checking sync.WaitGroup
	checks, stopChecks := context.WithCancel(ctx)
	startChecks := sync.OnceFunc(func() { checking.Go(func() { s.checkStandby(checks, srv) }) })
	err := slot.WaitFree(ctx, s.source.Slot, func(h slot.Holder) {
		s.health.SetRole(health.RoleStandby, fmt.Sprintf(pinned.Walsender+"%d (%s)", h.PID, h.Application))
		startChecks()
		// Every call after the first notes again which server this is, because PostgreSQL may have been restarted. An
		// error is ignored: with an outdated note, a later takeover may only have to wait a little.
		if last != 0 {
			if sql, err := s.source.ConnectSQL(ctx, "setup"); err == nil {
				_ = s.res.FindServer(ctx, slotlock.None, sql)
				source.CloseSQL(ctx, sql)
			}
		}
		if h.PID != last {
			last = h.PID
			s.log.InfoContext(notice.Wait.Mark(ctx), "standing by: another instance holds the slot",
				"slot", s.slotName(), "pid", h.PID, "application", h.Application)
		}
	})

	stopChecks()
	checking.Wait()
	s.res.CloseRefused()
	// The slot was dropped, or its creation was interrupted. The next attempt sees from the checkpoint which it was.
	if errorpolicy.IsMissingSlot(err) {
		return instance.ErrStartAgain
	}
	if err != nil {
		return err
	}
	s.log.Info("the slot is free; taking over", "slot", s.slotName())
	return instance.ErrStartAgain
}

const replayPoll = time.Second

// standbyForReplay stands by while the checkpoint shows an unfinished replay, which another process may be running. It
// waits for replayPoll, and returns instance.ErrStartAgain so that the checkpoint is read again. If ctx ends first, it
// returns that error.
func (s *Starter) standbyForReplay(ctx context.Context, why *replayingError) error {
	s.unlock()
	s.res.Metrics.Active.Set(0)
	s.res.Copying.Store(true)
	s.health.Report(health.ProblemSession, why.Error()) // no process holds the slot, so nothing is published
	s.health.SetRole(health.RoleStandby, why.Error())
	if s.replaySeenAt != why.since {
		s.replaySeenAt = why.since
		s.log.Warn("standing by", "reason", why.Error())
	}
	if err := retry.Sleep(ctx, replayPoll); err != nil {
		return err
	}
	return instance.ErrStartAgain
}

// AwaitsPromotion reports whether err only says that the PostgreSQL server is a standby, although a primary has
// answered at this address before. Then a failover is under way, and a retry is worthwhile: the standby is about to be
// promoted, or the primary will come back.
func (s *Starter) AwaitsPromotion(err error) bool {
	var refused *slot.RefusedError
	return s.sawPrimary && errors.As(err, &refused) && refused.Check == slot.CheckServer
}

// terminateOrphan terminates the PostgreSQL process with the pid holder, which holds the slot or the start lock, but
// only if it is the walsender of this bridge's own last attempt. If a connection breaks without the server noticing,
// its walsender keeps slot and lock until a timeout, and the bridge would stand by for itself.
func (s *Starter) terminateOrphan(ctx context.Context, sql *pgx.Conn, holder int) {
	if holder != s.walsender.PID {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	ended, err := slot.TerminateOrphan(ctx, sql, s.source.Slot, s.walsender)
	switch {
	case err != nil: // the caller then waits until the walsender ends
		s.log.Warn("cannot terminate the orphaned walsender of the last session", "slot", s.slotName(), "pid", s.walsender.PID, "error", err)
	case ended:
		s.log.Info("terminated the orphaned walsender of the last session", "slot", s.slotName(), "pid", s.walsender.PID)
	}
}
