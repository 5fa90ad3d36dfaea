package ordered

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/testkit/natstest"
	"github.com/tidegate-cdc/tidegate/publish"
)

// Each step that sends can fail in two ways: without effect, or although it was applied. This file tests publishing on a real
// server. Saving the checkpoint is tested in publish/checkpoint_steps_test.go, confirming in slot/steps_test.go, temporary
// refusals (a full or missing stream) in publisher_server_test.go, a checkpoint that another instance wrote in
// publish/checkpoint_test.go, and random mixtures, including late messages and kills, in property_test.go.

// publishFailure is one way in which publishing fails.
type publishFailure struct {
	name string
	// applied is set if the message is stored nevertheless.
	applied bool
	send    func(s *faultySender, m *nats.Msg) error
}

var publishFailures = []publishFailure{
	{"refused by the client", false, func(*faultySender, *nats.Msg) error { return nats.ErrReconnectBufExceeded }},
	{"lost on the way", false, func(*faultySender, *nats.Msg) error { return nil }},
	{"connection lost before it was stored", false, func(s *faultySender, _ *nats.Msg) error { return s.disconnect() }},
	{"stored, but reported as refused by the client", true, func(s *faultySender, m *nats.Msg) error {
		s.store(m)
		return nats.ErrReconnectBufExceeded
	}},
	{"stored, PubAck lost", true, func(s *faultySender, m *nats.Msg) error { return s.store(m) }},
	{"stored, PubAck late", true, func(s *faultySender, m *nats.Msg) error {
		reply := m.Reply
		return s.storeAnd(m, func(ack *nats.Msg) {
			time.AfterFunc(2*stepAckTimeout, func() { _ = s.driver.conn.NATS().Publish(reply, ack.Data) })
		})
	}},
	{"connection lost after it was stored", true, func(s *faultySender, m *nats.Msg) error {
		if err := s.store(m); err != nil {
			return err
		}
		return s.disconnect()
	}},
}

const stepAckTimeout = 150 * time.Millisecond

// faultySender sends through its driver's connection. Every seventh row fails the first time.
type faultySender struct {
	driver  *driver
	failure publishFailure
	seen    map[string]bool
	failed  int
}

func (s *faultySender) PublishMsg(m *nats.Msg) error {
	id := m.Header.Get(event.HeaderMsgID)
	if s.seen[id] {
		return s.driver.conn.PublishMsg(m)
	}
	s.seen[id] = true
	if len(s.seen)%7 != 0 {
		return s.driver.conn.PublishMsg(m)
	}
	s.failed++
	return s.failure.send(s, m)
}

// store stores the message and drops its PubAck.
func (s *faultySender) store(m *nats.Msg) error { return s.storeAnd(m, func(*nats.Msg) {}) }

// storeAnd stores the message and passes its PubAck to then, not to the publisher.
func (s *faultySender) storeAnd(m *nats.Msg, then func(ack *nats.Msg)) error {
	nc := s.driver.conn.NATS()
	ack, err := nc.RequestMsg(&nats.Msg{Subject: m.Subject, Header: m.Header, Data: m.Data}, 20*time.Second)
	if err != nil {
		return err
	}
	then(ack)
	return nil
}

// disconnect reports a lost connection to the driver.
func (s *faultySender) disconnect() error {
	s.driver.disconnected <- nats.ErrDisconnected
	return nil
}

// The duplicate window is too short to prevent duplicates.
func TestFailedPublishStoresEachRowOnceInOrder(t *testing.T) {
	s := natstest.Start(t, nil)
	for i, failure := range publishFailures {
		t.Run(failure.name, func(t *testing.T) {
			stream := fmt.Sprint("S", i) // the server may still be removing the files of the previous stream
			d := newDriver(t, s, Options{}, publish.StreamConfig{Name: stream, DuplicateWindow: 100 * time.Millisecond}, "x.*")
			t.Cleanup(func() { _ = d.conn.JetStream().DeleteStream(context.Background(), stream) })
			sender := &faultySender{driver: d, failure: failure, seen: map[string]bool{}}
			d.publisher = New(sender, d.acks.Inbox, Options{AckTimeout: stepAckTimeout})
			d.publisher.Open(nil, publish.NewTail(d.stream, "src", 0, publish.State{}))
			rows := d.addRows(1, 70, 5)
			d.run(func() bool { return len(d.done) == len(rows) && d.publisher.Idle() })
			if sender.failed != 10 {
				t.Fatalf("%d publishes failed, want 10", sender.failed)
			}
			wantOnceInOrder(t, d.conn, stream, rows)
			p := d.publisher.Progress()
			if last := rows[len(rows)-1].Position; p.Position != last || p.Marks[stream].Seq != 70 {
				t.Errorf("the checkpoint would be %v and %+v, want %v and 70", p.Position, p.Marks[stream], last)
			}
		})
	}
}
