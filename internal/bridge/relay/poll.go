package relay

import (
	"context"

	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
)

// poll publishes without a slot until something fails. Other instances may do the same at the same time.
func (b *Relay) poll(ctx context.Context) error {
	if err := b.dialNATS(ctx); err != nil {
		return err
	}
	cp, err := b.polled.Load(ctx, b.Resources)
	if err != nil {
		return err
	}
	if _, err = b.ensureStreams(ctx, cp); err == nil {
		err = b.recordPolledTakeovers(ctx)
	}
	if err == nil {
		err = b.ShowGap(ctx)
	}
	if err == nil {
		err = poller.Run(ctx, b.Resources, &b.polled)
	}
	b.polled.Save(ctx, b.Resources, err)
	return err
}
