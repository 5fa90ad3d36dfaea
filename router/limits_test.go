package router

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
)

func TestLongValuesAreRefusedBeforeTheyAreEncoded(t *testing.T) {
	long := bytes.Repeat([]byte("%"), 1<<20)
	for want, set := range map[string]func(*event.Event){
		"bytes or more: at most 3840":          func(ev *event.Event) { ev.AggregateType = long },
		"the longest is Tidegate-Aggregate-Id": func(ev *event.Event) { ev.AggregateID = long },
		"the longest is Tidegate-Event-Type":   func(ev *event.Event) { ev.EventType = long },
		"the longest is Nats-Msg-Id":           func(ev *event.Event) { ev.ID, ev.Key = long, long },
		"the longest is traceparent":           func(ev *event.Event) { ev.Traceparent = long },
		"or schema version has 1048576 bytes":  func(ev *event.Event) { ev.RoutingKey = long },
	} {
		r, err := New(Config{Source: "app", Table: outbox, Subject: "outbox.{aggregate_type}", Format: "cloudevents"})
		if err != nil {
			t.Fatal(err)
		}
		ev := order()
		set(ev)
		poison, _ := errors.AsType[*event.PoisonError](r.Fill(new(event.Message), ev, nil))
		if poison == nil || !strings.Contains(poison.Reason, want) || len(poison.Error()) > 500 || cap(r.text) > event.MaxHeaderBlock {
			t.Errorf("%s: %d bytes were encoded, and the error is %.500v", want, cap(r.text), poison)
		}
	}
}

func TestHeadersMayFillTheirBlock(t *testing.T) {
	r, ev := newRoute(t, outbox, "outbox.a"), order()
	size := len("NATS/1.0\r\n\r\n")
	for _, h := range fill(t, r, ev, nil).Headers {
		size += len(h.Name + ": " + h.Value + "\r\n")
	}
	ev.EventType = append(ev.EventType, strings.Repeat("a", event.MaxHeaderBlock-size)...)
	fill(t, r, ev, nil)

	ev.EventType = append(ev.EventType, 'a')
	if err := r.Fill(new(event.Message), ev, nil); err == nil || !strings.Contains(err.Error(), "at least 65536 bytes") {
		t.Errorf("with one more byte, the error is %v", err)
	}
}

func TestLongHeaderThatIsReplacedDoesNotCount(t *testing.T) {
	ev := order()
	ev.Traceparent, ev.Headers = bytes.Repeat([]byte("a"), 1<<20), []byte(`{"traceparent":"short"}`)
	fill(t, newRoute(t, outbox, "outbox.a"), ev, nil)
}
