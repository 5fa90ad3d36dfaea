package accept

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/backfill"
	"github.com/tidegate-cdc/tidegate/internal/bridge/drift"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/history"
	"github.com/tidegate-cdc/tidegate/internal/parking"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// canRepair reports whether a repair could close a gap. It needs an outbox that keeps its rows, and refuses a stream that removes
// consumed messages.
func (a *Acceptance) canRepair(streams []*publish.Stream) bool {
	kept := a.source.Kept()
	for _, st := range streams {
		side := backfill.Side{Stream: st}
		if side.RemovesConsumed() && slices.ContainsFunc(kept, func(o *source.Outbox) bool { return o.StreamName == st.Name }) {
			return false
		}
	}
	return len(kept) > 0
}

// gapAfter returns the rows that the slot has not delivered since a checkpoint, which may be nil. It returns nil if there are none.
// Without a slot, the checkpoint's horizon shows them to the replay.
func gapAfter(cp *publish.Checkpoint, srv *history.Server, drifted bool) *backfill.Gap {
	if cp == nil {
		return nil
	}
	gap := source.GapAfter(cp, srv.Horizon(cp), "")
	switch {
	case drifted:
		gap.Why = "the publication or a table was altered"
		if good := drift.LastGood(cp); !good.IsZero() && good.Before(gap.Since) { // other outboxes were published for a moment longer
			gap.Since = good
		}
	case cp.Phase != "": // the next copy or replay reads the tables
		return nil
	case !cp.Identity.SameDatabase(srv.Identity):
		gap.Why = "the database was replaced"
	case cp.Confirmable < srv.Confirmed:
		gap.Why = "the slot was ahead of the checkpoint"
	default:
		return nil
	}
	return &gap
}

// Gap describes the gap that Apply opens, or returns "".
func (a *Acceptance) Gap() string {
	if a.gap == nil {
		return ""
	}
	return a.gap.String()
}

func (a *Acceptance) recordGap(ctx context.Context) error {
	if a.gap == nil {
		return nil
	}
	sql, err := slot.ConnectSQL(ctx, a.source.Slot, "setup")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	if err := a.gap.End(ctx, sql); err != nil {
		return err
	}
	if _, err := a.conn.EnsureParkedBucket(ctx, a.source.Replicas(), false, parking.Prefixes(a.Source)...); err != nil {
		return errorpolicy.FromNATS(err)
	}
	return a.source.RecordGap(ctx, a.conn, a.gap)
}
