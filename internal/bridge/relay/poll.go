package relay

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// poll publishes without a slot until something fails. Other instances may do the same at the same time.
func (b *Relay) poll(ctx context.Context) error {
	if err := b.dialNATS(ctx); err != nil {
		return err
	}
	if err := b.polled.CheckWiped(ctx, b.Resources); err != nil {
		return err
	}
	if err := b.checkPolling(ctx); err != nil {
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
		err = b.Resources.ShowGap(ctx)
	}
	if err == nil {
		stopChecks := b.checkPoller(ctx)
		err = poller.Run(ctx, b.Resources, &b.polled)
		stopChecks()
	}
	if wiped := b.checkWipedAfter(ctx, err); wiped != nil {
		return wiped
	}
	b.polled.Save(ctx, b.Resources, err)
	if errors.Is(err, context.Canceled) && b.Resources.Link.State().Up {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = b.Resources.Guard.Release(ctx, b.Resources.Conn) // otherwise the next start may wait for some seconds
	}
	return err
}

// checkWipedAfter returns an error if a session has ended with a loss that must not be recorded: NATS has lost everything, or does not
// answer whether it has. The next session looks again.
func (b *Relay) checkWipedAfter(ctx context.Context, cause error) error {
	if !errors.As(cause, new(*publish.LostError)) && !errors.Is(cause, jetstream.ErrStreamNotFound) {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), source.AnswerTimeout)
	defer cancel()
	return b.polled.CheckWiped(ctx, b.Resources)
}

// checkPolling finds, before anything is written, whether the source or its rows have another owner.
func (b *Relay) checkPolling(ctx context.Context) error {
	sql, err := slot.ConnectSQL(ctx, b.Resources.Source.Slot, "poll")
	if err != nil {
		return err
	}
	defer source.CloseSQL(ctx, sql)
	if err := b.findServer(ctx, sql); err != nil {
		return err
	}
	if err := b.checkServer(ctx, nil); err != nil {
		return err
	}
	if err := b.Resources.Source.Records(b.Resources.Conn).CheckKind(ctx); err != nil {
		return err
	}
	// This is asked each time, because this instance does not answer other pollers between two sessions.
	if err := poller.CheckAlone(ctx, b.Resources.Source, sql, b.Resources.Conn); err != nil {
		return err
	}
	return b.Resources.Source.Records(b.Resources.Conn).CheckIDs(ctx, sql)
}
