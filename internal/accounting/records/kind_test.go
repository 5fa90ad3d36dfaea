package records_test

import (
	"fmt"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
)

func TestASlotDoesNotFollowPollingUnasked(t *testing.T) {
	s := newScene(t, withSlot)
	key := parking.PolledKey("app")
	for range 2 {
		s.must(s.CheckKind(t.Context()))
		s.must(s.MarkPolled(t.Context()))
		if err := s.CheckKind(t.Context()); exitcode.Code(err) != exitcode.Usage {
			t.Errorf("after polling: %v", err)
		}
		s.must(s.kv.Delete(t.Context(), key))
	}
}

func TestAllInstancesOfAPollingSourceDescribeItAlike(t *testing.T) {
	s := newScene(t, withPolling)
	start := func(types ...string) string {
		s.outbox.Table.Only = map[string][]string{"aggregate_type": types}
		s.must(s.MarkPolled(t.Context()))
		poller, err := s.AsPoller(t.Context())
		s.must(err)
		if poller.Token == "" || len(poller.Tables) != 2 || poller.Tables[1].Mark != "sent_at" {
			t.Errorf("the source is %+v", poller)
		}
		return fmt.Sprint(poller.Token, poller.Tables)
	}
	if first, second := start("order", "cart"), start("cart", "order"); first != second {
		t.Errorf("the source is %s, and then %s", first, second)
	}
}
