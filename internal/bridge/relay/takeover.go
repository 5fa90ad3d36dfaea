package relay

import (
	"context"
	"slices"

	"github.com/tidegate-cdc/tidegate/internal/bridge/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/outboxsql"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
)

// recordTakeovers records which rows are done already, for the outboxes that the slot has not published before. A record that was
// lost is not made again, because it would hide missing rows from the repair.
func (b *Relay) recordTakeovers(ctx context.Context, next pipeline.StartMode, cp *publish.Checkpoint) error {
	first := isFirst(next)
	for _, o := range b.Resources.Source.Outboxes {
		if o.TakesOver() && (first || unsent.IsNew(cp, o)) {
			if err := b.Resources.Source.Records(b.Resources.Conn).RecordTakeover(ctx, o, func() (bool, error) { return first, nil }); err != nil {
				return err
			}
		}
	}
	return nil
}

// recordPolledTakeovers does the same for a polling source. If its marks show that NATS has lost its data, it opens a gap instead.
func (b *Relay) recordPolledTakeovers(ctx context.Context) error {
	records := b.Resources.Source.Records(b.Resources.Conn)
	first, err := records.NeverPolled(ctx)
	var wiped []string
	var takeovers []*source.Outbox
	if err == nil && first {
		wiped, takeovers, err = records.FindWiped(ctx)
	}
	if err != nil {
		return err
	}
	gap, err := records.ReadGap(ctx)
	// A recovery may have opened the gap already. It could not close one that is written again.
	if err == nil && slices.ContainsFunc(wiped, func(stream string) bool { return gap == nil || !gap.Losses[stream].Whole }) {
		if err = records.OpenWipedGap(ctx, wiped); err == nil {
			gap, err = records.ReadGap(ctx)
		}
	}
	if err != nil {
		return err
	}
	for _, o := range b.Resources.Source.Outboxes {
		was, err := records.PolledWith(ctx, o.Table.Name)
		if err != nil {
			return err
		}
		switch {
		case !first && was.Column == outboxsql.PublishedAt: // naming or renaming the default mark is no takeover
			if o.Spec().Published.Column != "" {
				err = records.RecordNoTakeover(ctx, o)
			}
		case first && gap != nil && gap.Losses[o.StreamName].Whole && (gap.Why != source.MarksWithoutMessages || !slices.Contains(takeovers, o)): // the marks are our own
			err = records.RecordNoTakeover(ctx, o)
		// The record also tells new rows with an unknown status from old ones.
		case o.Spec().Published.Column != "" || slices.Contains(takeovers, o):
			err = records.RecordTakeover(ctx, o, func() (bool, error) { return records.NeverPolled(ctx) })
		}
		if err != nil {
			return err
		}
	}
	return nil
}
