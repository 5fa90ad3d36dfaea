package bucket

import (
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/bridge/inflight"
	"github.com/tidegate-cdc/tidegate/internal/source"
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

func TestNoRowIsForgottenThatTheSlotMaySendAgain(t *testing.T) {
	saved := &publish.Checkpoint{Position: event.Position{Timeline: 1, Commit: 100, Index: 1}, Parked: publish.Parked{Upto: 9}}
	for index, mayGo := range []bool{true, true, false} {
		r := &parking.Row{State: parking.Discarded, Position: event.Position{Timeline: 1, Commit: 100, Index: uint32(index)}}
		if why := whyNeeded(r, r.Ref(), saved, false); (why == "") != mayGo {
			t.Errorf("row %d of the checkpoint's transaction: got %q", index, why)
		}
	}
}

func TestDifferentRowsHaveDifferentNames(t *testing.T) {
	names := map[string]int{}
	for i, alter := range []func(*inflight.Row){
		func(*inflight.Row) {},
		func(r *inflight.Row) { r.Outbox.Table.Name = "u" },
		func(r *inflight.Row) { r.Event.Key = []byte("12") },
		func(r *inflight.Row) { r.Event.Run = "2" },
		func(r *inflight.Row) { r.Event.Key, r.Unnamed = nil, "a" },
		func(r *inflight.Row) { r.Event.Key, r.Unnamed = nil, "b" },
		func(r *inflight.Row) { r.Pub.Position = event.Position{Timeline: 1, Commit: 1} },
		func(r *inflight.Row) { r.Pub.Position = event.Position{Timeline: 2, Commit: 1} },
	} {
		r := &inflight.Row{Outbox: &source.Outbox{Table: &event.Table{Name: "t"}}}
		r.Event.Key = []byte("1")
		alter(r)
		if earlier, taken := names[NameOf(r)]; taken {
			t.Errorf("row %d would overwrite row %d", i, earlier)
		}
		names[NameOf(r)] = i
	}
}
