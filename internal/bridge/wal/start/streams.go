package start

import (
	"context"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/format1"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/publish"
)

// prepareNATS opens or creates the buckets and streams, and then upgrades the state that an earlier release has left in them.
func (s *Starter) prepareNATS(ctx context.Context, lock *slotlock.Lock, found *findings) ([]*publish.Stream, error) {
	if err := lock.Check(ctx); err != nil {
		return nil, err
	}
	if err := s.openCheckpoints(ctx, found.stored); err != nil {
		return nil, err
	}
	streams, err := s.res.EnsureStreams(ctx, slotlock.None, found.checkpoint)
	if err != nil {
		return nil, err
	}
	state := format1.State{Source: s.source, SQL: found.sql, NATS: s.res.Conn, Checkpoint: found.checkpoint}
	if err := state.Upgrade(ctx, lock, s.res.Checkpoints, found.server); err != nil {
		return nil, err
	}
	return streams, nil
}

// openCheckpoints opens or creates the bucket of checkpoints, and does nothing if that is open. The bucket must still have decided, the
// checkpoint on which the start was decided, or none if that is nil.
func (s *Starter) openCheckpoints(ctx context.Context, decided *publish.Checkpoint) error {
	if s.res.Checkpoints != nil {
		return nil
	}
	points, err := publish.OpenCheckpoints(ctx, s.res.Conn, s.source.Replicas(), jetstream.FileStorage)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	s.res.Checkpoints = points
	cp, err := points.Load(ctx, s.sourceName())
	if err == nil && !publish.SameWrite(cp, decided) {
		return errorpolicy.ErrConcurrentStart
	}
	return errorpolicy.FromNATS(err)
}
