package unsent

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/history"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/slot"
)

// recordLeaving records how far the slot has published the outboxes that the configuration no longer lists. Without that record, more of
// their rows count as unsent when they return.
func (r *Recorder) recordLeaving(ctx context.Context, lock *slotlock.Lock, known *slot.Catalog) {
	if known == nil {
		return
	}
	left := outboxsql.Moment{XID: history.HorizonOf(r.Checkpoint).XID, At: r.Checkpoint.CommittedAt}
	for _, table := range known.Names() {
		if slices.Contains(r.Source.Slot.Tables, table) {
			continue
		}
		if err := records.Of(r.Source, r.NATS).Under(lock).RecordLeft(ctx, table, left); err != nil {
			r.Source.Log.Warn("cannot record how far a removed outbox was published", "table", table, "error", err)
		}
	}
}

// rejoin corrects b, the new boundary of an added outbox, if the slot has published that outbox before. b calls all pending rows unsent, so
// a recovery would publish again those whose messages have expired.
//
// For example, an outbox is taken out of the configuration on Monday, and added again on Friday. Only the rows since Monday are unsent. The
// older ones become unproven.
//
// The moment of leaving comes from the stored boundary, or else from the outbox's last event. If neither shows one, b stays as it is.
// rejoin may also write the takeover (RecordReturn). The caller stores b.
func (r *Recorder) rejoin(ctx context.Context, lock *slotlock.Lock, o *source.Outbox, b *outboxsql.Boundary) error {
	stored, err := records.Of(r.Source, r.NATS).StoredBoundary(ctx, o)
	if err != nil {
		return err
	}
	left := stored.Left
	if stored.Of != b.Of { // the table was recreated, as by a restore from a dump, so the transaction id is not valid
		left.XID = 0
	}
	if err := records.Of(r.Source, r.NATS).ReadingOn(r.SQL).Under(lock).RecordReturn(ctx, o, left); err != nil {
		return err
	}

	var traces earlier.Traces
	switch {
	case !stored.AddedOutbox.IsZero(): // it was away before, and those rows are still unsent, so count from that earlier leaving
		left = stored.AddedOutbox.After
		traces.Records = !left.At.IsZero()
	case !left.At.IsZero():
		traces.Records = true
	default:
		left.At, err = earlier.In(r.Source, r.NATS).LastSent(ctx, o)
		traces.Events = !left.At.IsZero()
	}
	if err != nil || b.AddedOutbox.IsZero() || !earlier.Classify(traces).IsProven() {
		return err
	}

	b.Unproven = b.AddedOutbox
	b.AddedOutbox.After = left
	if stored.Of == b.Of {
		b.Parts = stored.Parts
	}
	return nil
}
