package publish

import (
	"errors"
	"testing"
	"testing/synctest"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func TestOnlyAPassedSecondCheckEndsTheDoubt(t *testing.T) {
	for _, loss := range []error{&LostError{}, &LostCheckpointError{}, &ForgedAckError{}, jetstream.ErrStreamNotFound} {
		for _, second := range []error{nil, loss, nats.ErrTimeout} {
			synctest.Test(t, func(t *testing.T) {
				answers, doubts := []error{loss, second}, false

				err := ConfirmLoss(t.Context(), func(is bool) { doubts = is }, func() error {
					next := answers[0]
					answers = answers[1:]
					return next
				})

				if !errors.Is(err, second) || doubts != (second != nil) {
					t.Errorf("%T and then %T: got %T, and the doubt stays: %t", loss, second, err, doubts)
				}
			})
		}
	}
}
