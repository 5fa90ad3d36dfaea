package instance

import (
	"context"
	"errors"

	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// EnsureStreams creates or checks the streams of all outboxes and the bucket of parked rows. A stream is never created again if
// the checkpoint refers to messages in it. It sets each outbox's Stream and r.Bucket. The bucket is the last of the results. cp may be
// nil. It checks lock before it creates or changes anything.
func (r *Resources) EnsureStreams(ctx context.Context, lock *slotlock.Lock, cp *publish.Checkpoint) ([]*publish.Stream, error) {
	r.Source.RecallSubjects(cp)
	var streams []*publish.Stream
	for _, sc := range r.Config.Streams {
		subjects := r.Source.Subjects(sc.Name)
		if len(subjects) == 0 {
			continue
		}
		named := cp.Records(sc.Name)
		wanted := source.StreamConfig(sc, cp.MaxAge(sc.Name))
		wanted.BeforeChange = lock.Check
		s, err := r.Conn.EnsureStream(ctx, wanted, subjects, named)
		if lost := (*publish.LostError)(nil); named && errors.As(err, &lost) {
			history.SetLostRange(lost, cp.Fingerprints[sc.Name], cp.Newest(sc.Name))
			err = history.WithPosition(err, cp)
		}
		if err != nil {
			return nil, errorpolicy.FromNATS(err)
		}

		s.AtomicBatches = s.AtomicBatches && sc.Batches
		streams = append(streams, s)
		for _, o := range r.Source.All() {
			if o.StreamName == sc.Name {
				o.Stream = s
			}
		}
	}

	named := cp.Records(publish.ParkedStream)
	if !named { // it may be created
		if err := lock.Check(ctx); err != nil {
			return nil, err
		}
	}
	var err error
	r.Bucket, err = r.Conn.EnsureParkedBucket(ctx, r.Source.Replicas(), named, parking.Prefixes(r.Config.Source.Name)...)
	if err != nil {
		return nil, errorpolicy.FromNATS(err)
	}
	return append(streams, r.Bucket), nil
}
