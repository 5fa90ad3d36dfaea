package repair_test

import (
	"slices"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
	"github.com/tidegate-cdc/tidegate/internal/testkit/planted"
)

// committedEvent is what the application knows about one of its events.
type committedEvent struct {
	table, id, aggregate string
	deleted              bool // its row is gone
	inSlot               bool // it was committed after the incident, while a usable slot existed
}

// wantEventsOnceInOrder requires that each event is stored if its row exists, or if a usable slot had it. No event may be stored twice, or
// after a later one of its aggregate, even if its message is marked as late. The events of an aggregate must be given in commit order.
func wantEventsOnceInOrder(t testing.TB, js jetstream.JetStream, events []committedEvent) {
	t.Helper()
	messages, err := audit.Messages(t.Context(), js, env.Stream)
	if err != nil {
		t.Fatal(err)
	}
	faults := map[string][]string{}
	note := func(fault, id string) { faults[fault] = append(faults[fault], id) }

	places := map[string]int{}
	for place, e := range events {
		places[e.messageID()] = place
	}
	isStored, newest := map[string]bool{}, map[[2]string]int{}
	for _, m := range messages {
		place, isCommitted := places[m.ID]
		if !isCommitted {
			note("invented", m.ID)
			continue
		}
		switch aggregate := [2]string{events[place].table, events[place].aggregate}; {
		case isStored[m.ID]:
			note("stored twice", m.ID)
		case place < newest[aggregate]:
			note("out of order", m.ID)
		default:
			newest[aggregate] = place
		}
		isStored[m.ID] = true
	}

	for _, e := range events {
		switch {
		case isStored[e.messageID()]:
		case !e.deleted:
			note("lost, although their rows exist", e.messageID())
		case e.inSlot:
			note("lost, although a usable slot had them", e.messageID())
		}
	}
	for fault, ids := range faults {
		t.Errorf("%d of %d events are %s, such as %v", len(ids), len(events), fault, ids[:min(3, len(ids))])
	}
	if !slices.ContainsFunc(events, func(e committedEvent) bool { return e.deleted && e.inSlot }) {
		t.Error("the history proves nothing, because no event was only in the slot")
	}
}

func (e committedEvent) messageID() string { return env.Source + "/" + e.table + "/" + e.id }

func TestOracleOfInterruptedCopiesFails(t *testing.T) {
	s, row := planted.New(t), planted.Row
	events := []committedEvent{
		{table: "public.outbox", aggregate: "a", id: "1"},
		{table: "public.outbox", aggregate: "a", id: "2", deleted: true},
		{table: "public.outbox", aggregate: "a", id: "3", deleted: true, inSlot: true},
		{table: "public.outbox", aggregate: "b", id: "4"},
	}
	for _, c := range []struct {
		reason   string
		messages []*nats.Msg
	}{
		{"", []*nats.Msg{row(1), row(2), row(3), row(4)}},
		{"", []*nats.Msg{row(4), row(1), row(3)}},
		{"^1 .* although their rows exist.*/1]", []*nats.Msg{row(3), row(4)}},
		{"^1 .* although a usable slot had them.*/3]", []*nats.Msg{row(1), row(2), row(4)}},
		{"^1 .* invented.*/9]", []*nats.Msg{row(1), row(3), row(4), row(9)}},
		{"^1 .* stored twice.*/2]", []*nats.Msg{row(1), row(2), row(3), row(4), row(2)}},
		{"^1 .* out of order.*/2]", []*nats.Msg{row(1), row(3), row(2), row(4)}},
		{"^1 .* out of order.*/1]", []*nats.Msg{row(3), planted.With(row(1), "Tidegate-Late", "repair"), row(4)}},
	} {
		s.Store(t, env.Stream, c.messages...)
		testkit.CheckOracle(t, c.reason, func(t testing.TB) { wantEventsOnceInOrder(t, s.JS, events) })
	}

	s.Store(t, env.Stream, row(1))
	testkit.CheckOracle(t, "proves nothing", func(t testing.TB) { wantEventsOnceInOrder(t, s.JS, events[:2]) })
}
