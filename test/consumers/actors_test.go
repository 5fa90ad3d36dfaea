package consumers_test

import (
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/inbox"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

// fault is what happens to a consumer in the course of a history.
type fault string

const (
	steady  fault = "steady"
	down    fault = "down"
	paused  fault = "paused"
	stuck   fault = "stuck"    // It receives its next event, and never answers.
	givesUp fault = "gives-up" // It refuses its next event until max_deliver, and applies the others.
)

// actor is a consumer of a history. It applies each Nats-Msg-Id once, as the manual asks.
type actor struct {
	*history
	ledger
	name    string
	isInbox bool
	fault   fault
	broken  bool
	// recovers says that it is repaired before its events expire.
	recovers bool
	// expired is set for good once an event has expired that it had not applied.
	expired bool

	stopInbox func()

	consumer jetstream.Consumer
	msgIDs   map[string]bool
	effects  []string
	refused  string
	held     jetstream.Msg
}

func (a *actor) subjects() (all []string) {
	if slices.Equal(a.types, aggregateTypes) {
		return nil
	}
	for _, typ := range a.types {
		all = append(all, "outbox."+typ+".*")
	}
	return all
}

func (a *actor) begin() {
	if a.isInbox {
		_, a.stopInbox = a.inbox(inbox.Config{Name: a.name, Subjects: a.subjects(), Workers: 1})
		return
	}
	c := jetstream.ConsumerConfig{Durable: a.name, FilterSubjects: a.subjects(), MaxAckPending: a.random.IntN(2)}
	if a.fault == givesUp {
		c.MaxDeliver = 2 + a.random.IntN(3) // With 1, NATS does not show that it has given up an event.
	}
	if a.random.IntN(3) == 0 {
		c.DeliverPolicy = jetstream.DeliverNewPolicy
		a.from = len(a.events)
	}
	a.Logf("%s: max_ack_pending %d, max_deliver %d, from event %d", a.name, c.MaxAckPending, c.MaxDeliver, a.from)
	a.msgIDs = map[string]bool{}
	a.consumer = a.durable(c)
}

func (a *actor) breakDown() {
	if a.broken || a.fault == steady {
		return
	}
	a.broken = true
	switch {
	case a.isInbox:
		a.stopInbox()
	case a.fault == paused:
		must(a.JS.PauseConsumer(a.Context(), env.Stream, a.name, time.Now().Add(6*time.Hour)))
	}
}

func (a *actor) repair() {
	if !a.broken {
		return
	}
	a.broken = false
	switch {
	case a.isInbox:
		a.begin()
	case a.fault == paused:
		must(a.JS.ResumeConsumer(a.Context(), env.Stream, a.name))
	case a.held != nil:
		a.refuse(a.held)
	}
}

// work lets the consumer read as far as its fault allows.
func (a *actor) work() {
	switch {
	case a.broken && (a.fault == down || a.fault == paused):
	case a.isInbox:
		last := must(a.stream.Info(a.Context())).State.LastSeq
		a.await(fmt.Sprintf("greatest(seq, seen) >= %d FROM tidegate_inbox.reader WHERE consumer = '%s'", last, a.name))
	default:
		testkit.Eventually(a, timeout, a.drain, "%s reads its events", a.name)
	}
}

// drain handles what NATS delivers now, and reports whether the consumer can get no further.
func (a *actor) drain() bool {
	for !a.broken || a.held == nil {
		m := <-must(a.consumer.FetchNoWait(1)).Messages()
		if m == nil {
			info := must(a.consumer.Info(a.Context()))
			return info.NumPending == 0 && info.NumAckPending == 0
		}
		a.handle(m)
	}
	return true
}

func (a *actor) handle(m jetstream.Msg) {
	id, msgID := m.Headers().Get("Tidegate-Id"), m.Headers().Get("Nats-Msg-Id")
	switch {
	case a.broken && a.fault == stuck:
		a.held = m
	case a.broken && (a.refused == "" || a.refused == id):
		a.refused = id
		a.refuse(m)
	default:
		if !a.msgIDs[msgID] {
			a.effects = append(a.effects, id)
		}
		a.msgIDs[msgID] = true
		must(0, m.DoubleAck(a.Context()))
	}
}

// refuse waits for the server's answer, which Nak does not.
func (a *actor) refuse(m jetstream.Msg) {
	must(a.JS.Conn().Request(m.Reply(), []byte("-NAK"), timeout))
}

// missing returns the indexes of the events that the consumer has yet to apply. The test fails if it has applied one twice.
func (a *actor) missing() (indexes []int) {
	if a.isInbox {
		a.effects = testkit.Column[string](a, a.URL, "SELECT id::text FROM applied WHERE consumer = $1", a.name)
	}
	a.finished = map[string]bool{}
	for _, id := range a.effects {
		a.finished[id] = true
	}
	if twice := len(a.effects) - len(a.finished); twice > 0 {
		a.Fatalf("%s has applied %d events twice", a.name, twice)
	}
	for i, e := range a.events {
		if a.fate(i, e) == "waiting" {
			indexes = append(indexes, i)
		}
	}
	return indexes
}
