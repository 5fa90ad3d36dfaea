package selfcheck

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/publish"
)

// streamEnd is a stream with its last sequence, and the time at which it was created. Comparing two of them shows whether the stream was
// restored or recreated in between. If they could not be read, err says why.
type streamEnd struct {
	stream  *publish.Stream
	last    uint64
	created time.Time
	err     error
}

func (r *Round) openEnd(ctx context.Context, name string) streamEnd {
	stream, err := r.NATS.OpenStream(ctx, name, nil)
	if err != nil {
		return streamEnd{err: err}
	}
	return readEnd(ctx, stream)
}

func readEnd(ctx context.Context, stream *publish.Stream) streamEnd {
	v := stream.NewVerifier(publish.Fingerprint{})
	err := v.QuickCheck(ctx, publish.Mark{})
	return streamEnd{stream: stream, last: v.State().Last, created: v.Fingerprint().Created, err: err}
}

// lastSinceCut returns the present last sequence of an outbox's stream. It fails if the stream was recreated since the cut, or
// restored to before it. The rows could then be called missing although the bridge had stored them.
func (o *outbox) lastSinceCut(ctx context.Context) (uint64, error) {
	now := readEnd(ctx, o.stream)
	switch {
	case now.err != nil:
		return 0, now.err
	case !now.created.Equal(o.streamCreated):
		return 0, fmt.Errorf("read stream %s: it was created again during the comparison", o.stream.Name)
	case now.last < o.cut.Seq:
		return 0, fmt.Errorf("read stream %s: it was set back from sequence %d to %d during the comparison", o.stream.Name, o.cut.Seq, now.last)
	}
	return now.last, nil
}

// checkSameStream returns an error unless the searched stream is still the one that has acknowledged the rows. In a recreated or restored
// stream, a lacking message does not show that the bridge has passed over its row.
//
// A restored stream may keep its creation time, and grow past the cut again. So the messages that the checkpoint names are checked too. A
// purge needs no check: it keeps the sequences, so the search sees that messages were removed.
func (o *outbox) checkSameStream(ctx context.Context, cp *publish.Checkpoint) error {
	if _, err := o.lastSinceCut(ctx); err != nil {
		return err
	}
	if err := o.stream.VerifyMark(ctx, cp.Streams[o.stream.Name]); err != nil {
		return err
	}
	newest := cp.Fingerprints[o.stream.Name] // the checkpoint's mark may lag, and the fingerprint names a newer message
	return o.stream.VerifyMark(ctx, publish.Mark{Seq: newest.Seq, MsgID: newest.MsgID})
}

// RemovedByLimits returns the highest stream sequence whose message the stream's own limits may have removed. deleted reports whether the
// stream has holes between its first and its last message.
//
// Most limits remove only the oldest messages, so the result is the sequence before the first message. That holds whatever the limits are
// now, because they may have been lower for a while. A limit per subject, a message's TTL, or removal after consumption can make a hole
// anywhere. If such a stream has holes, the result is its last sequence. After a limit per subject was lifted, cp shows how far it has held.
func RemovedByLimits(ctx context.Context, conn *publish.Conn, name string, cp *publish.Checkpoint) (removed uint64, deleted bool, err error) {
	stream, err := conn.JetStream().Stream(ctx, name)
	if err != nil {
		return 0, false, fmt.Errorf("read limits of stream %s: %w", name, err)
	}

	limits, state := stream.CachedInfo().Config, stream.CachedInfo().State
	deleted = state.NumDeleted > 0
	removesAnywhere := limits.MaxMsgsPerSubject > 0 || limits.Retention != jetstream.LimitsPolicy || limits.AllowMsgTTL
	if deleted && removesAnywhere { // the state does not say where the holes are, so a limit may have removed any message
		return state.LastSeq, true, nil
	}
	removed = max(state.FirstSeq, 1) - 1
	if deleted {
		removed = max(removed, min(cp.SupersededUpTo(name), state.LastSeq))
	}
	return removed, deleted, nil
}
