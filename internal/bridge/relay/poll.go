package relay

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/bridge/poller"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/internal/state/kvrecord"
	"github.com/tidegate-cdc/tidegate/publish"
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
	err = b.runPoller(ctx, cp)
	if wiped := b.checkWipedAfter(ctx, err); wiped != nil {
		return wiped
	}
	b.polled.Save(ctx, b.Resources, err)
	if errors.Is(err, context.Canceled) && b.link.State().Up {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		_ = b.guard.Release(ctx, b.conn()) // otherwise the next start may wait for some seconds
	}
	return adviseOnLostBucket(err)
}

// adviseOnLostBucket corrects the hint if a poller has lost its bucket. Its parked rows are still pending in their tables, and Save has
// created the bucket again, so tidegate recover would find nothing.
func adviseOnLostBucket(err error) error {
	lost, ok := errors.AsType[*publish.LostError](err)
	if !ok || lost.Stream != publish.ParkedStream {
		return err
	}
	const hint = "start the bridge again with tidegate run. It parks the same rows again, and reports it if a stream has lost events too"
	return &exitcode.Error{Code: exitcode.NATS, Err: err, Hint: hint}
}

// runPoller prepares NATS and polls. Takeovers are recorded first, while no mark of this poller can be taken for another relay's.
func (b *Relay) runPoller(ctx context.Context, cp *publish.Checkpoint) error {
	if _, err := b.ensureStreams(ctx, cp); err != nil {
		return err
	}
	if err := b.recordPolledTakeovers(ctx); err != nil {
		return err
	}
	if err := b.Resources.ShowGap(ctx); err != nil {
		return err
	}
	stopChecks := b.checkPoller(ctx)
	defer stopChecks()
	return poller.Run(ctx, b.Resources, &b.polled, b.oneShot)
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
	sql, err := b.source.ConnectSQL(ctx, "poll")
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
	if err := b.records().CheckKind(ctx); err != nil {
		return err
	}
	// This is asked each time, because this instance does not answer other pollers between two sessions.
	if err := poller.CheckNoOtherSource(ctx, b.source, sql, b.conn()); err != nil {
		return err
	}
	if err := b.earlier().CheckIDs(ctx, sql); !kvrecord.StopsOneOutbox(err) { // the poller leaves such an outbox out
		return err
	}
	return nil
}
