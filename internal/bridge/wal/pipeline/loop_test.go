package pipeline

import (
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/config"
	"github.com/tidegate-cdc/tidegate/internal/ordered"
	"github.com/tidegate-cdc/tidegate/internal/source"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

func TestReceiverResumesOnceRowsAreStored(t *testing.T) {
	for _, window := range []int{1, 2, 100} {
		cfg := &config.Config{}
		cfg.Publish.MaxInFlight = window
		b := &broker{answers: make(chan *nats.Msg, 1000)}
		s := &Session{
			Resources: &instance.Resources{Source: &source.Source{Config: cfg}, Config: cfg}, receiver: &receiver{}, replication: &slot.Stream{},
			Publisher: ordered.New(b, "inbox", ordered.Options{MaxInFlight: window}),
		}
		stream, now := &publish.Stream{Name: "S"}, time.Now()
		for n := range 2*window + 1 {
			r := new(inflight.Pool).Get()
			r.Pub.Stream, r.Pub.Aggregate = stream, event.AggregateKey(nil, "t", []byte("a"), []byte{byte(n)})
			s.Publisher.Add(&r.Pub, now)
		}
		if s.applyBackpressure(); !s.receiver.saturated.Load() {
			t.Errorf("window %d: the receiver continues although more rows are ready than the window allows", window)
		}
		for !s.Publisher.Idle() {
			if _, err := s.Publisher.Ack(<-b.answers, now); err != nil {
				t.Fatal(err)
			}
		}
		if s.applyBackpressure(); s.receiver.saturated.Load() {
			t.Errorf("window %d: the receiver stays paused although all rows are stored", window)
		}
	}
}

func TestReceiverPausesWhileTheLoopIsBlocked(t *testing.T) {
	f := newTestReceiver(t)
	f.started.Store(true)
	f.routed.Put(slices.Repeat([]inflight.Item{{Row: &inflight.Row{}}}, 2048)...)
	if !f.Full() {
		t.Error("the receiver continues although the loop takes no rows")
	}
	if f.routed.Take(nil); f.Full() {
		t.Error("the receiver stays paused although the loop has taken the rows")
	}
}

func TestReceiverPausesBehindABusyAggregateOnlyWhileManyMessagesAreInFlight(t *testing.T) {
	for _, batches := range []bool{true, false} {
		cfg := &config.Config{}
		cfg.Publish.MaxInFlight = 4096
		b := &broker{answers: make(chan *nats.Msg, cfg.Publish.MaxInFlight)}
		s := &Session{
			Resources: &instance.Resources{Source: &source.Source{Config: cfg}, Config: cfg}, receiver: &receiver{}, replication: &slot.Stream{},
			Publisher: ordered.New(b, "inbox", ordered.Options{}),
		}
		stream, now := &publish.Stream{Name: "S", AtomicBatches: batches}, time.Now()
		for range 2 * enoughWaiting {
			s.Publisher.Add(&ordered.Row{Row: publish.Row{Stream: stream}}, now)
		}
		if _, err := s.Publisher.Ack(<-b.answers, now); err != nil {
			t.Fatal(err)
		}
		if s.applyBackpressure(); s.receiver.saturated.Load() != batches {
			t.Errorf("with batches %v, the receiver pauses: %v", batches, !batches)
		}
	}
}
