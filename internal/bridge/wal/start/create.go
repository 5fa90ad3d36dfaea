package start

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// createSlot creates the publication and the slot. A slot that the start has found is not usable, and is dropped first. One that another
// instance has created since is not dropped. It replaces found.sql.
func (s *Starter) createSlot(ctx context.Context, lock *slotlock.Lock, next pipeline.StartMode, found *findings) (*slot.Created, error) {
	srv := found.server
	if next != pipeline.ModeCreate && srv.Slot != nil {
		if err := s.dropInspectedSlot(ctx, lock, srv.Slot); err != nil {
			return nil, err
		}
	}
	if err := s.ensurePublications(ctx, lock, next, found); err != nil {
		return nil, err
	}

	found.closeSQL(ctx) // the creation opens a connection of its own, and a limit may leave no room for both
	created, err := s.createWithRetries(ctx, lock, next != pipeline.ModeCreate)
	if pgerr.Is(err, pgerr.DuplicateObject) {
		return nil, fmt.Errorf("create slot %s: %w", s.slotName(), errorpolicy.ErrConcurrentStart)
	}
	if err != nil {
		return nil, err
	}
	s.log.Info("created the slot", "slot", s.slotName(), "publication", s.source.Slot.Publication, "lsn", created.ConsistentPoint.String())

	connecting, cancel := context.WithTimeout(ctx, source.AnswerTimeout)
	defer cancel()
	sql, err := s.source.ConnectSQL(connecting, "setup")
	if err != nil {
		created.Release()
		return nil, err
	}
	found.sql = sql
	return created, nil
}

// ensurePublications creates the publications if they are missing, and takes their present state as the baseline for drift.
func (s *Starter) ensurePublications(ctx context.Context, lock *slotlock.Lock, next pipeline.StartMode, found *findings) error {
	if err := lock.Check(ctx); err != nil {
		return err
	}
	known := publishedBefore(next, found.checkpoint)
	if err := s.source.EnsureRemaining(ctx, found.sql, known, s.source.Slot.Tables, s.config.Slot.Create); err != nil {
		return err
	}
	if err := s.source.EnsureFeatures(ctx, found.sql, known, s.config.Slot.Create); err != nil {
		return err
	}
	return s.drift.Begin(ctx, found.sql, found.server, nil)
}

// dropInspectedSlot drops the slot, unless another instance has replaced or moved it since it was inspected.
func (s *Starter) dropInspectedSlot(ctx context.Context, lock *slotlock.Lock, inspected *slot.State) error {
	_, err := lock.DropSlot(ctx, inspected.Confirmed)
	if pgerr.Is(err, pgerr.ObjectInUse, pgerr.UndefinedObject) {
		return fmt.Errorf("drop slot %s: %w", s.slotName(), errorpolicy.ErrConcurrentStart)
	}
	return err
}

// createWithRetries creates the slot. While PostgreSQL finds its snapshot too large, it tries again for slot.DefaultCreateTimeout.
func (s *Starter) createWithRetries(ctx context.Context, lock *slotlock.Lock, export bool) (*slot.Created, error) {
	at := s.source.Slot
	at.CreateWaits = s.logBlockers()
	defer s.health.Clear(health.ProblemSlot)

	deadline := time.Now().Add(slot.DefaultCreateTimeout)
	for attempt := 1; ; attempt++ {
		created, err := slot.CreateSlot(ctx, lock, at, export)
		if refused, is := errors.AsType[*slot.RefusedError](err); !is || !refused.SnapshotTooLarge || time.Now().After(deadline) {
			return created, err
		}

		s.health.Report(health.ProblemSlot, "slot creation is waiting for fewer savepoints: "+err.Error())
		if attempt == 1 {
			s.log.Warn("slot creation failed; retrying", "slot", s.slotName(), "error", err, "hint", slot.Explain(err))
			at.CreateWaits = nil // the waits of further attempts would hide the cause
		}
		if err := retry.Sleep(ctx, time.Second); err != nil {
			return nil, err
		}
	}
}

// logBlockers returns a function that logs and reports the open transactions for which the creation of the slot waits.
func (s *Starter) logBlockers() func([]slot.Blocker) {
	last := ""
	return func(open []slot.Blocker) {
		s.health.Report(health.ProblemSlot, "slot creation is waiting for open transactions: "+open[0].String())
		if open[0].XID != last {
			last = open[0].XID
			s.log.Warn("slot creation is waiting for open transactions", "slot", s.slotName(), "oldest", open[0].String(), "transactions", len(open))
		}
	}
}
