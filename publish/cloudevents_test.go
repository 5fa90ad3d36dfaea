package publish

import (
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
)

// ce-time can be the commit time, which a row lacks when it is read from its table.
func TestCloudEventsAttributesDoNotMakeADuplicateAnotherEvent(t *testing.T) {
	r := &Row{Msg: event.Message{Headers: []event.Header{{Name: "a", Value: "1"}, {Name: "ce-id", Value: "x"}}}}
	for value, want := range map[string]bool{"1": true, "2": false} {
		if got := r.isIn(&Message{Header: nats.Header{"a": {value}, "ce-time": {"2026-01-01T00:00:00Z"}}}); got != want {
			t.Errorf("header a: %s: the same event is %t", value, got)
		}
	}
}

func TestTheApplicationsCloudEventsIDTellsEventsApart(t *testing.T) {
	r := &Row{Msg: event.Message{ID: "s/t/1", Headers: []event.Header{{Name: event.HeaderMsgID, Value: "s/t/1"}, {Name: "ce-id", Value: "e1"}}}}
	for id, want := range map[string]bool{"e1": true, "s/t/1": true, "e2": false} {
		if got := r.isIn(&Message{Header: nats.Header{event.HeaderMsgID: {"s/t/1"}, "ce-id": {id}}}); got != want {
			t.Errorf("stored with ce-id %s: the same event is %t", id, got)
		}
	}
}
