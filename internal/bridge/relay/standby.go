package relay

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/notice"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// errStartAgain makes the relay inspect everything again, and start anew.
var errStartAgain = errors.New("start again")

// standBy waits until the slot is free, and returns errStartAgain. There is no leader election: the slot is the lock, and only
// the instance that holds it publishes.
func (b *Relay) standBy(ctx context.Context, srv *slot.Server) error {
	b.metrics.Active.Set(0)
	b.metrics.Checkpoint.Store(0) // another instance writes it now
	b.began.Store(true)

	last := 0
	var checking sync.WaitGroup
	checks, stopChecks := context.WithCancel(ctx)
	startChecks := sync.OnceFunc(func() { checking.Go(func() { b.checkStandby(checks, srv) }) })
	err := slot.WaitFree(ctx, b.source.Slot, func(h slot.Holder) {
		b.health.SetRole(health.RoleStandby, fmt.Sprintf("pid %d (%s)", h.PID, h.Application))
		startChecks()
		if last != 0 { // the server may have been restarted
			if sql, err := b.source.ConnectSQL(ctx, "setup"); err == nil {
				_ = b.findServer(ctx, sql) // otherwise its turn may have to wait
				source.CloseSQL(ctx, sql)
			}
		}
		if h.PID != last {
			last = h.PID
			b.log.InfoContext(notice.Wait.Mark(ctx), "standing by: another instance holds the slot",
				"slot", b.slotName(), "pid", h.PID, "application", h.Application)
		}
	})

	stopChecks()
	checking.Wait()
	b.closeRefused()
	if errorpolicy.IsMissingSlot(err) { // dropped, or its creation was interrupted; the checkpoint shows which
		return errStartAgain
	}
	if err != nil {
		return err
	}
	b.log.Info("the slot is free; taking over", "slot", b.slotName())
	return errStartAgain
}

const replayPoll = time.Second

// standbyForReplay waits for replayPoll while another instance may be replaying what a lost slot has not delivered. It then returns
// errStartAgain, unless ctx has ended.
func (b *Relay) standbyForReplay(ctx context.Context, why *replayingError) error {
	b.metrics.Active.Set(0)
	b.Resources.Copying.Store(true)
	b.health.Report(health.ProblemSession, why.Error()) // no process holds the slot, so nothing is published
	b.health.SetRole(health.RoleStandby, why.Error())
	if b.replaySeenAt != why.since {
		b.replaySeenAt = why.since
		b.log.Warn("standing by", "reason", why.Error())
	}
	if err := retry.Sleep(ctx, replayPoll); err != nil {
		return err
	}
	return errStartAgain
}

// awaitsPromotion reports whether the only problem is that the server is a standby, although a primary has answered at this
// address before. Then a failover is under way: the standby is about to be promoted, or the primary will come back.
func (b *Relay) awaitsPromotion(err error) bool {
	var refused *slot.RefusedError
	return b.sawPrimary && errors.As(err, &refused) && refused.Check == slot.CheckServer
}

// terminateOrphan terminates the walsender of this process's last session if it still holds the slot. After a connection has
// broken silently, the server would keep it for up to wal_sender_timeout.
func (b *Relay) terminateOrphan(ctx context.Context, sql *pgx.Conn, held *slot.State) {
	if held.ActivePID != b.walsender.PID {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	ended, err := slot.TerminateOrphan(ctx, sql, b.source.Slot, b.walsender)
	switch {
	case err != nil: // standBy then waits until the walsender ends
		b.log.Warn("cannot terminate the orphaned walsender of the last session", "slot", b.slotName(), "pid", b.walsender.PID, "error", err)
	case ended:
		b.log.Info("terminated the orphaned walsender of the last session", "slot", b.slotName(), "pid", b.walsender.PID)
	}
}
