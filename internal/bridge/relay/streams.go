package relay

import (
	"context"
	"errors"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/format1"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/streamcheck"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// prepareNATS opens or creates the buckets and streams, and then upgrades the state that an earlier release has left in them.
func (b *Relay) prepareNATS(ctx context.Context, found *findings) ([]*publish.Stream, error) {
	if err := b.openCheckpoints(ctx, found.stored); err != nil {
		return nil, err
	}
	streams, err := b.ensureStreams(ctx, found.checkpoint)
	if err != nil {
		return nil, err
	}
	state := format1.State{Source: b.source, SQL: found.sql, NATS: b.conn(), Checkpoint: found.checkpoint}
	if err := state.Upgrade(ctx, b.Resources.Checkpoints, found.server); err != nil {
		return nil, err
	}
	return streams, nil
}

// openCheckpoints opens or creates the bucket of checkpoints, and does nothing if that is open. The bucket must still have decided, the
// checkpoint on which the start was decided, or none if that is nil.
func (b *Relay) openCheckpoints(ctx context.Context, decided *publish.Checkpoint) error {
	if b.Resources.Checkpoints != nil {
		return nil
	}
	points, err := publish.OpenCheckpoints(ctx, b.conn(), b.source.Replicas(), jetstream.FileStorage)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}
	b.Resources.Checkpoints = points
	cp, err := points.Load(ctx, b.sourceName())
	if err == nil && !isSameWrite(cp, decided) {
		return errorpolicy.ErrConcurrentStart
	}
	return errorpolicy.FromNATS(err)
}

// isSameWrite reports whether nobody has written the checkpoint between two reads. Each may have found none.
func isSameWrite(a, b *publish.Checkpoint) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.WrittenAt.Equal(b.WrittenAt)
}

// ensureStreams creates or checks the streams of all outboxes and the bucket of parked rows. A stream is never created again if
// the checkpoint refers to messages in it. It sets each outbox's Stream and Resources.Bucket. The bucket is the last of the results. cp may be
// nil.
func (b *Relay) ensureStreams(ctx context.Context, cp *publish.Checkpoint) ([]*publish.Stream, error) {
	b.source.RecallSubjects(cp)
	var streams []*publish.Stream
	for _, sc := range b.config.Streams {
		subjects := b.source.Subjects(sc.Name)
		if len(subjects) == 0 {
			continue
		}
		named := cp.Records(sc.Name)
		s, err := b.conn().EnsureStream(ctx, source.StreamConfig(sc), subjects, named)
		if lost := (*publish.LostError)(nil); named && errors.As(err, &lost) {
			history.SetLostRange(lost, cp.Fingerprints[sc.Name], cp.Newest(sc.Name))
			err = streamcheck.WithPosition(err, cp)
		}
		if err != nil {
			return nil, errorpolicy.FromNATS(err)
		}

		s.AtomicBatches = s.AtomicBatches && sc.Batches
		streams = append(streams, s)
		for _, o := range b.source.All() {
			if o.StreamName == sc.Name {
				o.Stream = s
			}
		}
	}

	var err error
	b.Resources.Bucket, err = b.conn().EnsureParkedBucket(ctx, b.source.Replicas(), cp.Records(publish.ParkedStream), parking.Prefixes(b.sourceName())...)
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	return append(streams, b.Resources.Bucket), nil
}
