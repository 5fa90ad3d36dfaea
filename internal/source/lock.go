package source

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/slot"
)

const (
	// LockWait is how long a command waits for the start lock. An ordinary start is shorter, and so is the end of a killed process's session.
	LockWait = 5 * time.Second
	// LockPoll is the interval at which a process that waits looks for the holder.
	LockPoll = 100 * time.Millisecond
)

// TryLock takes the start lock, or returns a *slotlock.HeldError. If the lock cannot be used, it logs a warning and returns nil: the checkpoint's
// revision and the slot's LSN then protect the source. The caller releases lock, also after an error.
func (s *Source) TryLock(ctx context.Context, sql *pgx.Conn, lock *slotlock.Lock) error {
	// Looking first spares a walsender, which the holder may need for its snapshot.
	if err := slotlock.CheckFree(ctx, sql, s.Slot.Slot); err != nil {
		return err
	}
	connecting, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	stream, err := slot.ConnectOn(connecting, lock, s.Slot)
	if err != nil {
		return err
	}
	_ = stream.Close() // the lock keeps the connection

	const tries = 3 // a holder may end between the two statements
	why := "a session that is not known to be a walsender has its key"
	for range tries {
		taken, err := lock.Try(ctx)
		if pgerr.Is(err, pgerr.InsufficientPrivilege, pgerr.FeatureNotSupported, pgerr.UndefinedFunction) {
			why = err.Error()
			break
		}
		if err != nil {
			return fmt.Errorf("take the start lock of slot %s: %w", s.Slot.Slot, err)
		}
		if taken {
			return nil
		}
		if err := slotlock.CheckFree(ctx, sql, s.Slot.Slot); err != nil {
			return err
		}
	}
	s.Log.Warn("cannot take the start lock; continuing without it", "slot", s.Slot.Slot, "reason", why,
		"hint", "run only one process during a first start or a recovery: see docs/architecture.md#who-may-write")
	return nil
}

// Lock takes the start lock for a command, and waits LockWait at most. The caller releases it. If another process keeps it, the error is that
// of LockRefusal.
func (s *Source) Lock(ctx context.Context, sql *pgx.Conn) (*slotlock.Lock, error) {
	for end := time.Now().Add(LockWait); ; {
		lock := slotlock.New(s.Slot.Slot)
		err := s.TryLock(ctx, sql, lock)
		if err == nil {
			return lock, nil
		}
		lock.Release()

		held, isHeld := errors.AsType[*slotlock.HeldError](err)
		if !isHeld {
			return nil, err
		}
		if time.Now().After(end) {
			return nil, LockRefusal(held)
		}
		if err := retry.Sleep(ctx, LockPoll); err != nil {
			return nil, err
		}
	}
}

// LockRefusal returns the error with which a command leaves the source to another process.
func LockRefusal(held *slotlock.HeldError) error {
	return &exitcode.Error{Code: exitcode.Usage, Err: held, Hint: "wait until that process has finished, or stop it; then run this command again. " + EndHolder(held)}
}

// EndHolder returns the advice for a holder that neither finishes nor ends.
func EndHolder(held *slotlock.HeldError) string {
	return fmt.Sprintf("If the process is frozen or gone, end its session: SELECT pg_terminate_backend(%d)", held.PID)
}

// IsSameSlot reports whether nothing has created, dropped, taken, moved or lost a slot between two readings. Each may have found none.
func IsSameSlot(a, b *slot.State) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Confirmed == b.Confirmed && a.ActivePID == b.ActivePID && a.Lost() == b.Lost()
}
