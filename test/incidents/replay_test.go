package incidents_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/sandbox/audit"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestGuideSendsATimeRangeAgain(t *testing.T) {
	t.Parallel()
	s := newSystem(t, &incident{})
	s.writer.End()
	testkit.Exec(t, s.URL, `INSERT INTO outbox (aggregate_type, aggregate_id, event_type, created_at)
		SELECT 'order', age, 'e', now() - age::interval FROM unnest('{73h,71h,49h,47h}'::text[]) age`)
	s.follow(parsePage(t, "replay", readSection(t, recoveryPage, "## Send events again")))

	messages, err := audit.Messages(t.Context(), s.JS, env.Stream)
	if err != nil {
		t.Fatal(err)
	}
	var ages []string
	for _, m := range messages {
		if strings.Contains(m.ID, ";replay=") {
			ages = append(ages, m.AggregateID)
		}
	}
	slices.Sort(ages)
	if want := []string{"49h", "71h"}; !slices.Equal(ages, want) {
		t.Errorf("the rows of the ages %v were sent again, want %v", ages, want)
	}
}
