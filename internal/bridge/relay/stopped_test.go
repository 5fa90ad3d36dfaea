package relay

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/pipeline"
	"github.com/tidegate-cdc/tidegate/internal/errorpolicy"
	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestRequestedStopIsNotAFailure(t *testing.T) {
	for _, err := range []error{
		context.Canceled,
		fmt.Errorf("start slot: %w", context.Canceled),
		errors.Join(context.Canceled, errorpolicy.FromNATS(nats.ErrTimeout)),
		errorpolicy.ErrShutdown,
		errorpolicy.FromNATS(nats.ErrDisconnected),
	} {
		if got := stopped(err); got != nil {
			t.Errorf("%v: ended with %v", err, got)
		}
	}
	if got := stopped(&exitcode.Error{Code: exitcode.SlotLost, Err: errors.New("lost")}); exitcode.Code(got) != exitcode.SlotLost {
		t.Errorf("a failure during the stop ended with %v", got)
	}
}

func TestNeitherAStopNorANewSessionHidesALoss(t *testing.T) {
	for _, found := range []error{&publish.LostError{}, &slot.DriftError{}} {
		for _, reason := range []error{context.Canceled, inflight.ErrStreamChanged, pipeline.ErrTablesChanged} {
			err := errors.Join(reason, found)
			if !errorpolicy.IsCoded(stopped(err)) || startsAgainAtOnce(err) {
				t.Errorf("%v: ended with %v, and starts again: %t", err, stopped(err), startsAgainAtOnce(err))
			}
		}
	}
}
