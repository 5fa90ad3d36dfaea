package verify

import (
	"context"
	"errors"

	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// UnusedStreamError means that a stream does not exist, and that no record shows that the source has ever used it.
type UnusedStreamError struct{ absent *publish.LostError }

func (e *UnusedStreamError) Error() string {
	return "stream " + e.absent.Stream + " does not exist, so nothing was compared. That is normal before the first start with this stream"
}

// Unwrap returns the error of opening the stream.
func (e *UnusedStreamError) Unwrap() error { return e.absent }

// Hint returns the step for a first start, and for the case that the records are lost too.
func (*UnusedStreamError) Hint() string {
	return "start the bridge with tidegate run. If it has published to this stream before, " + incident.Command + " shows what can be restored"
}

// explainAbsent returns an *UnusedStreamError in place of err, the error of opening the streams, if that is no loss. cp may be nil.
func (v *verifying) explainAbsent(ctx context.Context, cp *publish.Checkpoint, err error) error {
	absent, is := errors.AsType[*publish.LostError](err)
	if !is || v.mayHaveUsed(ctx, cp, absent.Stream) {
		return err
	}
	return &UnusedStreamError{absent}
}

// mayHaveUsed reports whether a bridge has started with a stream, or whether that cannot be read. true is the safe answer: the absent stream is
// then reported as lost. Without a checkpoint, an existing slot counts as a start.
func (v *verifying) mayHaveUsed(ctx context.Context, cp *publish.Checkpoint, stream string) bool {
	if v.Source.Polls() {
		return v.mayHavePolled(ctx, stream)
	}
	if cp != nil {
		_, marked := cp.Streams[stream]
		return marked || len(cp.Subjects[stream]) > 0
	}

	server, err := slot.Inspect(ctx, v.now, v.Source.Slot)
	return err != nil || server.Slot != nil
}

// mayHavePolled is mayHaveUsed for polling, whose first start records the mapping of each outbox.
func (v *verifying) mayHavePolled(ctx context.Context, stream string) bool {
	for _, o := range v.Source.Outboxes {
		if o.StreamName != stream {
			continue
		}
		mapping, err := v.store().MappingOf(ctx, v.sourceName(), o.Table.Name)
		if err != nil || len(mapping) > 0 {
			return true
		}
	}
	return false
}
