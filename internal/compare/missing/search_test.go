package missing

import (
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestASearchCountsARedeliveryOnlyIfItShould(t *testing.T) {
	redelivery := &publish.Message{Header: nats.Header{event.HeaderMsgID: {string(event.AppendMsgID(nil, "app", "t", []byte("1"), "again"))}}}
	for _, counts := range []bool{false, true} {
		s := Search[bool]{Source: "app", Unfound: map[string]map[string]bool{"t": {"1": true}, "empty": {}}, CountsRedeliveries: counts}
		if _, ofRow, struck := s.Take(redelivery); ofRow != counts || struck != counts || s.Done() != counts {
			t.Errorf("with CountsRedeliveries %t: of a row %t, struck %t, done %t", counts, ofRow, struck, s.Done())
		}
	}
}
