package acceptance_test

import (
	"strings"
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/env"
)

func TestRowsBehindAParkedRowFollowItsRetryOrDiscard(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	for _, mode := range env.Modes() {
		t.Run(mode.String(), func(t *testing.T) {
			t.Parallel()
			events := func(numbers string) string { // with polling, rows wait in their table and get no Tidegate-Late
				if mode.Polls() {
					return strings.ReplaceAll(numbers, "*", "")
				}
				return numbers
			}
			s := env.New(t, env.Options{Mode: mode})
			p := env.NewParking(t, s.URL, s.NATS)
			p.SetMaxMsgSize(1000)
			bridge := s.Start(t)
			p.Insert("a", 1, 2000)
			p.Insert("a", 2, 10)
			p.Insert("b", 3, 2000)
			p.Insert("b", 4, 10)
			p.Insert("c", 5, 10)
			p.WantEvents("c", "5")
			testkit.Eventually(t, time.Minute, func() bool { return len(p.RowsIn(parking.Parked)) == 2 }, "two rows are parked")
			if why := p.RequestAndWait(parking.Retry, "1"); !strings.Contains(why, "the limit is 1000") {
				t.Errorf("the reason of a retry that fails again is %q", why)
			}
			if why := p.RequestAndWait(parking.Discard, "3"); why != "" {
				t.Errorf("the discard is refused: %s", why)
			}
			p.WantEvents("b", events("4*"))
			p.WantEvents("a", "")
			p.SetMaxMsgSize(10_000)
			if why := p.RequestAndWait(parking.Retry, "1"); why != "" {
				t.Errorf("the retry is refused: %s", why)
			}
			p.WantEvents("a", events("1* 2*"))
			p.WantStates("discarded 3")
			s.AwaitConfirmed(t, time.Minute)
			env.Stop(t, bridge)
		})
	}
}
