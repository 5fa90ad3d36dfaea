package start

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/pgerr"
	"github.com/tidegate-cdc/tidegate/internal/process/errkind"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/retry"
	"github.com/tidegate-cdc/tidegate/slot"
)

// createSlot creates the publication and the slot. A slot that the start has found is dropped first. Either an initial copy was
// interrupted, so nothing was ever confirmed on that slot and its snapshot is gone, or the slot is lost and a replay reuses its
// name. A slot that another instance has created since is not dropped.
func (s *Starter) createSlot(ctx context.Context, next pipeline.StartMode, sql *pgx.Conn, srv *slot.Server) (*slot.Created, error) {
	if next != pipeline.ModeCreate && srv.Slot != nil {
		if err := s.dropInspectedSlot(ctx, sql, srv.Slot); err != nil {
			return nil, err
		}
	}
	if err := s.source.EnsurePublication(ctx, sql, s.source.Slot.Tables, s.config.Slot.Create); err != nil {
		return nil, err
	}
	if err := s.source.EnsureFeatures(ctx, sql, s.config.Slot.Create); err != nil {
		return nil, err
	}
	if err := s.drift.Begin(ctx, sql, srv, nil); err != nil {
		return nil, err
	}
	created, err := s.createWithRetries(ctx, next != pipeline.ModeCreate)
	if pgerr.Is(err, pgerr.DuplicateObject) {
		return nil, fmt.Errorf("create slot %s: %w", s.slotName(), errorpolicy.ErrConcurrentStart)
	}
	if err != nil {
		return nil, err
	}
	s.log.Info("created the slot", "slot", s.slotName(), "publication", s.source.Slot.Publication, "lsn", created.ConsistentPoint.String())
	return created, nil
}

// dropInspectedSlot drops the slot, unless another instance has replaced or moved it since it was inspected. One statement checks and
// drops, because this process may be delayed between two.
func (s *Starter) dropInspectedSlot(ctx context.Context, sql *pgx.Conn, inspected *slot.State) error {
	const drop = `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots
		WHERE slot_name = $1 AND coalesce(confirmed_flush_lsn, '0/0') = $2::text::pg_lsn`
	_, err := sql.Exec(ctx, drop, s.slotName(), inspected.Confirmed.String())
	if pgerr.Is(err, pgerr.ObjectInUse, pgerr.UndefinedObject) {
		err = errorpolicy.ErrConcurrentStart
	}
	if err != nil {
		return fmt.Errorf("drop slot %s: %w", s.slotName(), err)
	}
	return nil
}

// createWithRetries creates the slot. While PostgreSQL finds its snapshot too large, it tries again for slot.DefaultCreateTimeout.
func (s *Starter) createWithRetries(ctx context.Context, export bool) (*slot.Created, error) {
	at := s.source.Slot
	at.CreateWaits = s.logBlockers()
	defer s.health.Clear(health.ProblemSlot)

	deadline := time.Now().Add(slot.DefaultCreateTimeout)
	for attempt := 1; ; attempt++ {
		created, err := slot.CreateSlot(ctx, at, export)
		if !errkind.SnapshotTooLarge.Is(err) || time.Now().After(deadline) {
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
