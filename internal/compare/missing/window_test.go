package missing

import (
	"errors"
	"testing"
)

// Only the repair of an open-ended window may close a gap.
func TestEachFlagIsAStartOrARestriction(t *testing.T) {
	for _, c := range []struct {
		window             Window
		bounded, openEnded bool
	}{
		{Window{}, false, true},
		{Window{Recovery: true, Doubtful: true}, false, true},
		{Window{All: true}, true, true},
		{Window{Since: hour(1)}, true, true},
		{Window{FromID: "1"}, true, true},
		{Window{Until: hour(1)}, false, false},
		{Window{ToID: "1"}, false, false},
		{Window{Table: "public.outbox"}, false, false},
		{Window{Aggregate: "order/1"}, false, false},
	} {
		w := c.window
		got := [...]bool{w.Bounded(), w.IsOpenEnded(), w.IsUnrestricted()}
		if want := [...]bool{c.bounded, c.openEnded, c.openEnded && !c.bounded}; got != want {
			t.Errorf("%+v is bounded, open-ended, unrestricted: %v, want %v", w, got, want)
		}
	}
}

func TestTheShortWayIsOnlyForTheWholeGapOfASlot(t *testing.T) {
	for _, c := range []Comparison{
		{},
		{Gap: &Gap{Losses: map[string]Loss{"OUT": {}}}},
		{Gap: &Gap{}, Window: Window{All: true}},
		{Gap: &Gap{}, Window: Window{ToID: "1"}},
	} {
		if _, err := CompareGap(t.Context(), c); !errors.As(err, new(*NoProofError)) {
			t.Errorf("%+v with the gap %v: %v", c.Window, c.Gap, err)
		}
	}
}
