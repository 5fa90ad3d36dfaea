package pipeline

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/bridge/instance"
	"github.com/tidegate-cdc/tidegate/internal/bridge/liveness"
	"github.com/tidegate-cdc/tidegate/internal/bridge/metrics"
	"github.com/tidegate-cdc/tidegate/internal/ordered"
	"github.com/tidegate-cdc/tidegate/publish"
)

// broker acknowledges every message at once.
type broker struct {
	answers chan *nats.Msg
	stored  int
}

func (b *broker) PublishMsg(m *nats.Msg) error {
	b.stored++
	b.answers <- &nats.Msg{Subject: m.Reply, Data: fmt.Appendf(nil, `{"stream":"S","seq":%d}`, b.stored)}
	return nil
}

// The instance that has taken over the slot already publishes the same rows. Acknowledgements of sent messages are still awaited.
func TestSessionWithoutItsSlotSendsNothingMore(t *testing.T) {
	const rows = 10
	for name, tc := range map[string]struct {
		lost   bool
		stored int
	}{"slot still held": {false, rows}, "slot lost": {true, 1}} {
		t.Run(name, func(t *testing.T) {
			b := &broker{answers: make(chan *nats.Msg, rows)}
			s := &Session{
				Log: discard, Resources: &instance.Resources{Metrics: metrics.New("s"), Link: liveness.NewLink()}, budget: inflight.NewBudget(1 << 20),
				acks: &publish.Acks{C: b.answers}, Publisher: ordered.New(b, "inbox", ordered.Options{}), disconnected: make(chan struct{}),
			}
			s.Resources.Link.Back()
			s.checkpointing.saving = true // no checkpoint is written in this test
			stream := &publish.Stream{Name: "S"}
			for range rows { // of one aggregate, so they are sent one after the other
				r := newRow()
				r.Pub.Stream = stream
				r.Number = s.tracker.addRow(time.Time{})
				s.Publisher.Add(&r.Pub, time.Now())
			}
			waiting := newRow() // reserved until its aggregate has left the bucket of parked rows
			waiting.Pub.Stream = stream
			waiting.Number = s.tracker.addRow(time.Time{})
			s.Publisher.Reserve(&waiting.Pub)
			if tc.lost {
				close(s.disconnected)
			}
			s.drain(errors.New("read replication stream: EOF"))
			if sent, _ := s.Publisher.InFlight(); b.stored != tc.stored || sent != 0 {
				t.Fatalf("%d of %d rows were sent, %d are not acknowledged; want %d sent", b.stored, rows, sent, tc.stored)
			}
			if s.unanswered {
				t.Error("the session waited for an acknowledgement that cannot come")
			}
		})
	}
}
