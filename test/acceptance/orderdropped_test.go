package acceptance_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/process/exitcode"
)

func TestDroppedOrderColumnIsReportedForWhatItAffects(t *testing.T) {
	t.Parallel()
	const step = "remove extra from outboxes[].order_by"
	ordered := outboxes(`[{"table": "public.outbox", "order_by": ["extra", "seq"]}]`)

	t.Run("slot", func(t *testing.T) {
		t.Parallel()
		s := sharedSystem(t)
		s.runOnce(t)

		p := s.startWith(t, ordered)
		s.insert(t, 1)
		s.awaitStored(t, 20*time.Second)
		if log := p.Log(); !strings.Contains(log, step) || strings.Contains(log, "will be parked") {
			t.Errorf("the log says:\n%s", log)
		}
		if n := p.Metric(t, "tidegate_restriction", `name="key"`); n != 1 {
			t.Errorf("the restriction key is %v", n)
		}
	})

	t.Run("polling", func(t *testing.T) {
		t.Parallel()
		polled := change{"TIDEGATE_SOURCE_KIND": "poll", "TIDEGATE_OUTBOXES": ordered["TIDEGATE_OUTBOXES"]}
		sharedSystem(t).wantRefusal(t, polled, refusal{exitcode.Drift, []string{"column extra"}, step})
	})
}
