package relay

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/bridge/unsent"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/publish"
)

// recordTakeovers records which rows are done already, for the outboxes that the slot has not published before. A record that was
// lost is not made again, because it would hide missing rows from the repair.
func (b *Relay) recordTakeovers(ctx context.Context, next pipeline.StartMode, cp *publish.Checkpoint) error {
	first := isFirst(next)
	for _, o := range b.Resources.Source.Outboxes {
		if first || unsent.IsNew(cp, o) {
			if err := b.Resources.Source.Records(b.Resources.Conn).RecordTakeover(ctx, o, func() (bool, error) { return first, nil }); err != nil {
				return err
			}
		}
	}
	return nil
}

// recordPolledTakeovers does the same for a polling source.
func (b *Relay) recordPolledTakeovers(ctx context.Context) error {
	for _, o := range b.Resources.Source.Outboxes {
		if err := b.Resources.Source.Records(b.Resources.Conn).RecordTakeover(ctx, o, func() (bool, error) { return b.Resources.Source.Records(b.Resources.Conn).NeverPolled(ctx) }); err != nil {
			return err
		}
	}
	return nil
}
