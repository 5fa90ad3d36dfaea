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
