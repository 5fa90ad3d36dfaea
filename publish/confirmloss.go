package publish

import (
	"context"
	"errors"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/retry"
)

// secondCheck is the delay after which a loss is checked again. A server that has just lost its leadership, or is about to, may
// answer from an older state.
const secondCheck = 750 * time.Millisecond

// ConfirmLoss calls check. If that reports a loss, ConfirmLoss calls it again after a moment, and only the second result counts.
// doubt is called with true after the first report of a loss, and with false if the second check succeeds. It may be nil.
//
// A loss is an error of IsLoss, or jetstream.ErrStreamNotFound. If the second check fails in any way, or ctx ends before it, the doubt
// remains.
func ConfirmLoss(ctx context.Context, doubt func(bool), check func() error) error {
	err := check()
	if !IsLoss(err) && !errors.Is(err, jetstream.ErrStreamNotFound) {
		return err
	}
	if doubt != nil {
		doubt(true)
	}
	if err := retry.Sleep(ctx, secondCheck); err != nil {
		return err
	}
	if err = check(); err == nil && doubt != nil {
		doubt(false)
	}
	return err
}

// IsLoss reports whether err means that NATS has lost what it acknowledged, or that an acknowledgement was forged.
func IsLoss(err error) bool {
	var (
		stream     *LostError
		checkpoint *LostCheckpointError
		forged     *ForgedAckError
	)
	return errors.As(err, &stream) || errors.As(err, &checkpoint) || errors.As(err, &forged)
}
