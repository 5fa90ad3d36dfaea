package poller

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/accounting/earlier"
	"github.com/tidegate-cdc/tidegate/internal/accounting/records"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
)

// recordPolledTakeovers records for each polled outbox whether its marked rows were published by another relay (a takeover) or by this
// source. If the source has polled before, and NATS has lost the records of that, it opens a gap.
func (s *Starter) recordPolledTakeovers(ctx context.Context) error {
	store := s.res.Records()
	neverPolled := func() (bool, error) { return store.NeverPolled(ctx) }
	first, err := neverPolled()
	var uses map[*source.Outbox]earlier.PolledUse
	var lost *missing.Gap
	if err == nil && first {
		uses, lost, err = s.res.Earlier().PolledUses(ctx)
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

	for _, o := range s.res.Source.Outboxes {
		s.res.RenewTakeover(ctx, o)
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
