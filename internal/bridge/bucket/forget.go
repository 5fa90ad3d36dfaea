package bucket

import (
	"context"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

// forgetPasses is how often Forget passes over the bucket at most. A pass removes nothing if another one saves parking.Settled first.
const forgetPasses = 3

// Forget is RemoveOld that also removes the discarded rows that refs names, except those whose index is in refused. It adds to refused
// why other rows stay. A row that is gone already counts as forgotten, so Forget may be repeated. With polling, the caller must refuse
// rows that are unpublished in their tables. progress is called after each entry.
func Forget(ctx context.Context, b *instance.Resources, saved *publish.Checkpoint, refs []parking.Ref, refused map[int]string, progress func()) error {
	source := b.Config.Source.Name
	// left maps the revision of each row that is still to be removed to its index in refs.
	left := map[uint64]int{}
	// youngest holds the time of the last commit of these rows, by table.
	youngest := map[string]time.Time{}
	for i, ref := range refs {
		if refused[i] != "" {
			continue
		}
		e, err := b.Conn.Get(ctx, parking.BucketKey(source, ref.Name))
		if err != nil {
			return err
		}
		progress()
		if e == nil {
			continue
		}
		if r, ok := parking.Read(source, e); ok {
			if why := whyNeeded(r, ref, saved, b.Source.Polls()); why != "" {
				refused[i] = why
			} else {
				left[e.Seq] = i
				if r.Content.CommittedAt.After(youngest[r.Table]) {
					youngest[r.Table] = r.Content.CommittedAt
				}
			}
		}
	}

	if err := recordForgotten(ctx, b, youngest); err != nil {
		return err
	}
	for pass := 0; pass < forgetPasses && len(left) > 0; pass++ {
		s := sweep{res: b, saved: saved, now: time.Now(), forget: left, progress: progress}
		if err := s.run(ctx); err != nil {
			return err
		}
	}

	for _, i := range left {
		refused[i] = "the bucket is too full or too busy to record its removal; try again"
	}
	return recordForgotten(ctx, b, youngest) // a full bucket has room for it only now
}

// recordForgotten keeps continuous verification from reporting the rows, unless the bucket is full.
func recordForgotten(ctx context.Context, b *instance.Resources, youngest map[string]time.Time) error {
	for table, committed := range youngest {
		err := records.Of(b.Source, b.Conn).Under(slotlock.None).RecordForgotten(ctx, table, committed)
		if err != nil && !publish.IsStreamFull(err) {
			return err
		}
	}
	return nil
}

// whyNeeded returns why the entry of a row must not be forgotten, or "".
func whyNeeded(r *parking.Row, ref parking.Ref, saved *publish.Checkpoint, polls bool) string {
	switch {
	case r.State != parking.Discarded:
		return "it is " + string(r.State) + ", not discarded"
	case r.Revision != ref.Revision:
		return parking.RefusedChanged
	case polls:
		return ""
	case saved.IsCopying():
		return "the initial copy or a replay may read it again; wait for its end, or raise the bucket's max_bytes"
	case !IsPassed(r, saved) || r.Revision >= saved.Parked.Upto:
		return "the checkpoint does not cover it yet; try again"
	}
	return ""
}
