package verify

import (
	"context"
	"errors"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/source"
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
		return slices.ContainsFunc(v.Source.Outboxes, func(o *source.Outbox) bool {
			if o.StreamName != stream {
				return false
			}
			polled, err := v.wasPolled(ctx, o)
			return polled || err != nil
		})
	}
	if cp != nil {
		_, marked := cp.Streams[stream]
		return marked || len(cp.Subjects[stream]) > 0
	}

	server, err := slot.Inspect(ctx, v.now, v.Source.Slot)
	return err != nil || server.Slot != nil
}
