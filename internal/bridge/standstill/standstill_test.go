package standstill_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/standstill"
	"github.com/tidegate-cdc/tidegate/internal/process/health"
	"github.com/tidegate-cdc/tidegate/internal/slotmonitor"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestWaitEndsOnlyIfAStoppedBridgeStaysSo(t *testing.T) {
	type bridges = []slotmonitor.Bridge
	var (
		healthy = slotmonitor.Bridge{Role: "active"}
		full    = slotmonitor.Bridge{Role: "active", Problems: []health.Problem{{What: health.ProblemPublish, Cause: publish.ReasonStreamFull}}}
		outage  = slotmonitor.Bridge{Role: "active", Problems: []health.Problem{{What: health.ProblemNATS, Why: "NATS is not connected"}}}
		storing = slotmonitor.Bridge{Role: "active", Problems: full.Problems, Rate: 1}
	)
	always := func(b ...slotmonitor.Bridge) func(int) bridges { return func(int) bridges { return b } }
	mostlyFull := func(otherwise slotmonitor.Bridge) func(int) bridges {
		return func(second int) bridges {
			if second%20 == 0 {
				return bridges{otherwise}
			}
			return bridges{full}
		}
	}

	for name, c := range map[string]struct {
		answers       func(second int) bridges
		movesEvery    int // seconds; 0: never
		explainedUpTo int
		endsAt        int // 0: not within ten minutes
		warning       string
	}{
		"full":                       {answers: always(full), endsAt: 33, warning: "is full"},
		"full beside an outage":      {answers: always(outage, full), endsAt: 33, warning: "is full"},
		"full in a duplicate window": {answers: always(full), explainedUpTo: 120, endsAt: 120, warning: "is full"},
		"full, but the wait moves":   {answers: always(full), movesEvery: 20, warning: "is full"},
		"full, but it stores":        {answers: mostlyFull(storing), warning: "is full"},
		"full, but cured each time":  {answers: mostlyFull(healthy), warning: "is full"},
		"an outage":                  {answers: always(outage), warning: "NATS is not connected"},
		"no answer":                  {answers: always(), warning: "tidegate status"},
		"no problem":                 {answers: always(healthy), warning: "tidegate status"},
		"slow":                       {answers: always(), movesEvery: 20},
		"far behind":                 {answers: always(slotmonitor.Bridge{Role: "active", Rate: 1000})},
		"a duplicate window":         {answers: always(), explainedUpTo: 600},
	} {
		t.Run(name, func(t *testing.T) {
			var log strings.Builder
			second, endedAt, began := 0, 0, time.Now()
			w := standstill.Watch{
				Log: slog.New(slog.NewTextHandler(&log, nil)), Grace: 30 * time.Second, Elsewhere: true,
				Bridges: func(context.Context) bridges { return c.answers(second) },
			}
			for ; second < 600 && endedAt == 0; second++ {
				look := standstill.Look{At: began.Add(time.Duration(second) * time.Second), Explained: second < c.explainedUpTo}
				if c.movesEvery > 0 {
					look.Position = uint64(second / c.movesEvery)
				}
				if w.Check(t.Context(), look) != nil {
					endedAt = second
				}
			}
			if endedAt != c.endsAt {
				t.Errorf("the wait ends after %d s, want %d", endedAt, c.endsAt)
			}
			if got := log.String(); !strings.Contains(got, c.warning) || strings.Count(got, "\n") != min(1, len(c.warning)) {
				t.Errorf("want the warning %q once, got:\n%s", c.warning, got)
			}
		})
	}
}
