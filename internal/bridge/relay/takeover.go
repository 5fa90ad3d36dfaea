package relay

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/accounting/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
)

// recordTakeovers records which rows are done already, for the outboxes that the slot has not published before. A record that was
// lost is not made again, because it would hide missing rows from the repair.
func (b *Relay) recordTakeovers(ctx context.Context, next pipeline.StartMode, cp *publish.Checkpoint) error {
	first := isFirst(next)
	for _, o := range b.source.Outboxes {
		b.renewTakeover(ctx, o)
		if o.TakesOver() && (first || unsent.IsNew(cp, o)) {
			if err := b.records().RecordTakeover(ctx, o, outboxsql.Beginning{}, func() (bool, error) { return first, nil }); err != nil {
				return err
			}
		}
	}
	return nil
}

// recordPolledTakeovers records for each polled outbox whether its marked rows were published by another relay (a takeover) or by this
// source. If the source has polled before, and NATS has lost the records of that, it opens a gap.
func (b *Relay) recordPolledTakeovers(ctx context.Context) error {
	store := b.records()
	neverPolled := func() (bool, error) { return store.NeverPolled(ctx) }
	first, err := neverPolled()
	var uses map[*source.Outbox]earlier.PolledUse
	var lost *missing.Gap
	if err == nil && first {
		uses, lost, err = b.earlier().PolledUses(ctx)
	}
	if lost != nil {
		err = store.OpenPolledGap(ctx, lost)
	}
	if err != nil {
		return err
	}

	var gap *records.OpenGap
	if first {
		if gap, err = store.ReadGap(ctx); err != nil {
			return err
		}
	}

	for _, o := range b.source.Outboxes {
		b.renewTakeover(ctx, o)
		was, err := store.PolledWith(ctx, o.Table.Name)
		if kvrecord.StopsOneOutbox(err) {
			continue
		}
		if err != nil {
			return err
		}

		before := uses[o]
		namesMark := o.Spec().Published.Column != ""
		streamLost := first && gap != nil && gap.Losses[o.StreamName].Whole
		ownEventsLost := streamLost && (!gap.Why.IsFromMarks() || !before.TakesOver)
		switch {
		case !first && was.Column == outboxsql.PublishedAt: // naming or renaming the default mark is no takeover
			if namesMark {
				err = store.RecordNoTakeover(ctx, o)
			}
		case before.PriorUse == earlier.Published && before.TakesOver:
			err = store.RecordTakeover(ctx, o, before.Began, neverPolled)
		case before.PriorUse == earlier.Published, ownEventsLost: // the marks are our own
			err = store.RecordNoTakeover(ctx, o)
		case namesMark || before.TakesOver: // the record also tells new rows with an unknown status from old ones
			err = store.RecordTakeover(ctx, o, outboxsql.Beginning{}, neverPolled)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// renewTakeover replaces a damaged record of a takeover. Publishing does not depend on it, so a failure is only logged.
func (b *Relay) renewTakeover(ctx context.Context, o *source.Outbox) {
	if err := b.records().RenewTakeover(ctx, o); err != nil && ctx.Err() == nil {
		b.log.Warn("cannot check the record of the takeover; retrying at the next start", "table", o.Table.Name, "error", err, "hint", exitcode.Hint(err))
	}
}
