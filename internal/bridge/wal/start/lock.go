package start

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/process/notice"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// oneShotWait is how long a bridge that a repair command has started waits for another process that holds the start
// lock. Waiting is worthwhile, because once that process has started, it carries out the command's requests too.
const oneShotWait = time.Minute

// lock takes the start lock, unless a command has already put it into s.Lock. If another process holds the lock, the
// result is never nil: after a short wait it is instance.ErrStartAgain, or an error that ends a command which cannot
// wait longer.
func (s *Starter) lock(ctx context.Context, sql *pgx.Conn) error {
	var err error
	if s.Lock == slotlock.None {
		s.Lock = slotlock.New(s.slotName())
		err = s.source.TryLock(ctx, sql, s.Lock)
	}
	if pid, since := s.Lock.Walsender(); pid != 0 {
		s.walsender = slot.Walsender{PID: pid, Since: since}
	}

	held, isHeld := errors.AsType[*slotlock.HeldError](err)
	if !isHeld {
		return err
	}
	s.unlock()
	s.terminateOrphan(ctx, sql, held.PID)
	return s.standByForLock(ctx, sql, held)
}

// unlock releases the start lock by closing the connection that holds it. If a session has taken that connection over
// for replication, the connection stays open, and the lock ends with the session. unlock does nothing if the lock is
// not held.
func (s *Starter) unlock() {
	s.Lock.Release()
	s.Lock = slotlock.None
}

// standByForLock waits until the process that holds the start lock has released the lock or has taken the slot, but no
// longer than source.LockWait. It then returns instance.ErrStartAgain. If the time runs out, a replay command gets a
// refusal instead, and so does a repair command that has waited for oneShotWait in all.
func (s *Starter) standByForLock(ctx context.Context, sql *pgx.Conn, held *slotlock.HeldError) error {
	s.res.Metrics.Active.Set(0)
	s.health.SetRole(health.RoleStandby, held.Holder())
	if held.PID != s.lockHolder {
		s.lockHolder, s.lockHeldSince = held.PID, time.Now()
		s.log.InfoContext(notice.Wait.Mark(ctx), "standing by: another process holds the start lock", "slot", s.slotName(), "holder", held.Holder())
	}

	for end := time.Now().Add(source.LockWait); time.Now().Before(end); {
		if err := retry.Sleep(ctx, source.LockPoll); err != nil {
			return err
		}
		err := slotlock.CheckFree(ctx, sql, s.slotName())
		now, isHeld := errors.AsType[*slotlock.HeldError](err)
		if !isHeld {
			return cmp.Or(err, instance.ErrStartAgain)
		}
		if now.HoldsSlot || now.PID != held.PID {
			return instance.ErrStartAgain
		}
	}

	repairHasWaited := s.isOneShot() && time.Since(s.lockHeldSince) > oneShotWait
	if s.replayOnly() || repairHasWaited {
		return source.LockRefusal(held)
	}
	// Unlike an ordinary standby, this is a problem: no process holds the slot, so nothing is published.
	s.health.Report(health.ProblemSession, held.Error()+". "+source.EndHolder(held))
	return instance.ErrStartAgain
}

// leaveSlotToHolder replaces standBy if a replay command finds the slot held. The holder may be a running bridge, which
// never frees the slot, so the command waits only for source.LockWait. If the slot is still held then, the error says
// either that another process has recovered the source, or which process is in the way.
func (s *Starter) leaveSlotToHolder(ctx context.Context) error {
	waiting, cancel := context.WithTimeout(ctx, source.LockWait)
	defer cancel()
	var last slot.Holder
	err := slot.WaitFree(waiting, s.source.Slot, func(h slot.Holder) { last = h })
	switch {
	case err == nil, errorpolicy.IsMissingSlot(err):
		return instance.ErrStartAgain
	case last.PID == 0, waiting.Err() == nil, ctx.Err() != nil:
		return err
	}

	if err := s.res.DialNATS(ctx); err != nil {
		return err
	}
	if cp, err := s.res.Conn.ReadCheckpoint(ctx, s.sourceName()); err == nil && cp != nil && cp.Phase == "" {
		return overtaken()
	}
	return source.LockRefusal(&slotlock.HeldError{Slot: s.slotName(), PID: last.PID, Client: last.Application, HoldsSlot: true})
}
