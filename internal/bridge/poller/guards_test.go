package poller

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/ordered"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/publish"
)

// silentServer answers no message.
type silentServer struct{}

func (silentServer) PublishMsg(*nats.Msg) error { return nil }

// Either guard would end the batch in the end, so each is tested without the other.
func TestABatchEndsAsSoonAsAnOutcomeIsUnknown(t *testing.T) {
	const ackTimeout = time.Minute
	for name, c := range map[string]struct {
		drops  bool
		within time.Duration
	}{
		"the link was dropped, and is back": {true, time.Second},
		"an acknowledgement is overdue":     {false, 2 * ackTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				p := &sender{
					res:  &instance.Resources{Link: liveness.NewLink(), Health: health.NewHealth(0), Metrics: metrics.New("s"), Stats: metrics.NewStats()},
					acks: &publish.Acks{}, atomics: &atomicSender{Sender: silentServer{}}, budget: inflight.NewBudget(1 << 20),
				}
				p.publisher = ordered.New(p.atomics, "inbox", ordered.Options{AckTimeout: ackTimeout})
				var r ordered.Row
				r.Stream = &publish.Stream{Name: "S"}
				p.publisher.Add(&r, time.Now())
				if c.drops {
					p.res.Link.Lost(nil)
				}
				p.res.Link.Back()
				ctx, cancel := context.WithTimeout(t.Context(), c.within)
				defer cancel()
				if err := p.send(ctx); !errors.Is(err, errUnknownOutcome) {
					t.Errorf("the batch ends with %v", err)
				}
			})
		})
	}
}

// After errStreamFull, the batch records leave out every row without an acknowledgement.
func TestABatchEndsAsFullOnlyIfEveryOutcomeIsKnown(t *testing.T) {
	t.Parallel()
	r := newStepped(t).resources(bySequence)
	r.Link.Lost(nil)
	for refused, want := range map[int]error{0: errUnknownOutcome, 1: errAtomicRefused} {
		p := &sender{res: r, acks: &publish.Acks{}, atomics: &atomicSender{Sender: silentServer{}, refused: refused}}
		p.publisher = ordered.New(p.atomics, "inbox", ordered.Options{})
		p.publisher.Add(&ordered.Row{Row: publish.Row{Stream: r.Bucket}}, time.Now())

		if err := p.drain(t.Context(), errStreamFull); !errors.Is(err, want) {
			t.Errorf("with %d refused messages, the batch ends with %v", refused, err)
		}
	}
}
