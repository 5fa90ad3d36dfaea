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
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/notice"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// standBy waits until the slot is free, and returns instance.ErrStartAgain. There is no leader election: only the
// instance that holds the slot publishes.
func (s *Starter) standBy(ctx context.Context, srv *slot.Server) error {
	s.res.Metrics.Active.Set(0)
	s.res.Metrics.Checkpoint.Store(0) // another instance writes it now
	s.res.HasRun.Store(true)

	last := 0
	var checking sync.WaitGroup
	checks, stopChecks := context.WithCancel(ctx)
	startChecks := sync.OnceFunc(func() { checking.Go(func() { s.checkStandby(checks, srv) }) })
	err := slot.WaitFree(ctx, s.source.Slot, func(h slot.Holder) {
		s.health.SetRole(health.RoleStandby, fmt.Sprintf("pid %d (%s)", h.PID, h.Application))
		startChecks()
		if last != 0 { // the server may have been restarted
			if sql, err := s.source.ConnectSQL(ctx, "setup"); err == nil {
				_ = s.res.FindServer(ctx, sql) // otherwise its turn may have to wait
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
	if errorpolicy.IsMissingSlot(err) { // dropped, or its creation was interrupted; the checkpoint shows which
		return instance.ErrStartAgain
	}
	if err != nil {
		return err
	}
	s.log.Info("the slot is free; taking over", "slot", s.slotName())
	return instance.ErrStartAgain
}

const replayPoll = time.Second

// standbyForReplay waits for replayPoll while another instance may be replaying what a lost slot has not delivered. It then returns
// instance.ErrStartAgain, unless ctx has ended.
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

// AwaitsPromotion reports whether the only problem is that the server is a standby, although a primary has answered at this
// address before. Then a failover is under way: the standby is about to be promoted, or the primary will come back.
func (s *Starter) AwaitsPromotion(err error) bool {
	var refused *slot.RefusedError
	return s.sawPrimary && errors.As(err, &refused) && refused.Check == slot.CheckServer
}

// terminateOrphan terminates the holder of the slot or of the start lock, if that is the walsender of this process's last attempt. After a
// connection has broken silently, the server would keep it until a timeout.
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
