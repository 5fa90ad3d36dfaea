package bucket

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/publish"
)

func TestWhenARowMayBeForgotten(t *testing.T) {
	const revision = 5
	for name, c := range map[string]struct {
		state      parking.State
		seen, upto uint64
		polls      bool
		refusal    string
	}{
		"a discarded row goes once the checkpoint covers it": {state: parking.Discarded, seen: revision, upto: revision + 1},
		"until then it stays":                                {state: parking.Discarded, seen: revision, upto: revision, refusal: "does not cover it"},
		"polling needs no checkpoint":                        {state: parking.Discarded, seen: revision, polls: true},
		"a parked row stays":                                 {state: parking.Parked, seen: revision, polls: true, refusal: "not discarded"},
		"a row that has changed since it was seen stays":     {state: parking.Discarded, seen: revision - 1, polls: true, refusal: "has changed"},
	} {
		saved := &publish.Checkpoint{Parked: publish.Parked{Upto: c.upto}}
		got := whyNeeded(&parking.Row{State: c.state, Revision: revision}, parking.Ref{Revision: c.seen}, saved, c.polls)
		if (got == "") != (c.refusal == "") || !strings.Contains(got, c.refusal) {
			t.Errorf("%s: got %q", name, got)
		}
	}
}

func TestNoReleasedRowIsPassedDuringACopy(t *testing.T) {
	for phase, want := range map[string]bool{"": true, "initial": false} {
		if got := IsPassed(&parking.Row{}, &publish.Checkpoint{Phase: phase}); got != want {
			t.Errorf("in phase %q, a copied row is passed: %v", phase, got)
		}
	}
}
