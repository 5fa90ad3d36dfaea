package oldrows

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// ReplayResult describes what a replay has found and published.
type ReplayResult struct {
	// Gap is the gap whose rows CopyMissing has published, or nil, and Streams holds the state of each outbox's stream before that.
	Gap     *missing.Gap
	Streams []publish.State
	// Missing counts the rows that the streams lacked, and LeftOut the further rows that they lack and that were not published.
	Missing, LeftOut int64
	// NotExamined counts the rows without a message that were too old to be judged.
	NotExamined int64
	// Parked is set by CountParked: how many of the missing rows were parked instead of stored.
	Parked int64
	// KeptSlot means that the replay has found a usable slot, and has not created one.
	KeptSlot bool

	// bucketEnd is the last revision in the bucket of parked rows before the first row was published.
	bucketEnd uint64
}

// newResult returns the result of a replay that is about to publish the missing rows of a comparison.
func newResult(ctx context.Context, res *instance.Resources, gap *missing.Gap, found *missing.Found) (ReplayResult, error) {
	bucket, err := res.Bucket.Info(ctx)
	if err != nil {
		return ReplayResult{}, errorpolicy.FromNATS(err)
	}
	return ReplayResult{
		Gap: gap, Streams: found.Streams,
		Missing: found.Missing(), LeftOut: found.LeftOut(), NotExamined: found.NotExamined(),
		bucketEnd: bucket.Last,
	}, nil
}

// IsPushedOut reports whether a stream had begun to remove the replay's messages by the time of a later comparison. later must have
// compared the same outboxes in the same order.
func (r *ReplayResult) IsPushedOut(later *missing.Found) bool {
	for i, before := range r.Streams {
		if later.Streams[i].First > before.Last+1 {
			return true
		}
	}
	return false
}

// CountParked sets Parked to the number of rows that were read from an outbox, and whose entries were written during the replay. That includes
// an older entry that was written again, because it compares Revision and not Queue. It is called after the replay.
func (r *ReplayResult) CountParked(ctx context.Context, res *instance.Resources) error {
	rows, err := parking.List(ctx, res.Conn, res.Config.Source.Name)
	if err != nil {
		return errorpolicy.FromNATS(err)
	}

	r.Parked = 0
	for _, row := range rows {
		readFromOutbox := row.Position.IsZero()
		isRedelivery := row.Run != ""
		parkedByReplay := readFromOutbox && !isRedelivery && row.Revision > r.bucketEnd
		if row.State.Unresolved() && parkedByReplay {
			r.Parked++
		}
	}
	return nil
}
