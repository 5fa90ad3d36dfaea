package incident

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// world is a model of a source. It knows what each action needs and does, but not in which order a plan has them.
type world struct {
	slot                        Slot
	phase                       Phase
	stuck                       bool // only a bridge that reads the slot finds that out
	rival, ungranted, gap, rows bool
	unfit, mayAlter             bool // the publication
	absent, mayCreate           bool // the stream
	diverged                    [len(divergences)]bool
}

var divergences = [...]Kind{CheckpointLost, OtherDatabase, HistoryDiverged, SlotAhead, PublicationAltered, StreamLost, BucketLost}

const drifted, streamLost = 4, 5

func worlds() iter.Seq[world] {
	return func(yield func(world) bool) {
		for slot := range Stuck {
			for phase := range Replaying + 1 {
				for bits := range 1 << (9 + len(divergences)) {
					w := world{slot: slot, phase: phase}
					flags := []*bool{&w.stuck, &w.rival, &w.ungranted, &w.gap, &w.rows, &w.unfit, &w.mayAlter, &w.absent, &w.mayCreate}
					for i := range w.diverged {
						flags = append(flags, &w.diverged[i])
					}
					for i, f := range flags {
						*f = bits>>i&1 == 1
					}
					if w.isPossible() && !yield(w) {
						return
					}
				}
			}
		}
	}
}

func (w *world) isPossible() bool {
	switch {
	case w.stuck && (w.slot != Free || w.phase != Streaming), w.mayAlter && !w.unfit, w.mayCreate && !w.absent:
		return false
	case w.slot == Polled:
		return w.phase == Streaming && !w.unfit
	}
	return w.slot != Held || w.phase == Streaming || w.rival
}

func (w *world) observe() *State {
	s := &State{Slot: w.slot, SlotName: "s", Phase: w.phase, Streams: []Stream{{Name: "S", Missing: w.absent, Create: w.mayCreate}}}
	s.Outboxes = []Outbox{{Table: "t", Stream: "S", Kept: true}}
	if w.rival {
		s.Rival = "wait"
	}
	if w.ungranted {
		s.Grants = []string{"GRANT"}
	}
	if w.gap {
		s.Gap = "open"
	}
	if w.unfit {
		s.Publication = Statement{SQL: "ALTER", Allowed: w.mayAlter}
	}
	for i, is := range w.diverged {
		if is {
			s.Divergences = append(s.Divergences, divergences[i].Incident(""))
		}
	}
	if s.Counted = s.CanCount(); s.Counted && w.rows {
		s.Outboxes[0].Missing = 3
	}
	return s
}

func (w *world) agrees() bool {
	return !slices.Contains(w.diverged[:], true) && !w.unfit && !w.absent && !w.rival && !w.ungranted
}

func (w *world) canRun() bool { return w.agrees() && w.phase == Streaming && w.slot <= Held }

// do carries out a step, and reports whether its preconditions hold.
func (w *world) do(step Step) (ok bool) {
	switch step.Action {
	case Wait:
		if ok, w.rival = step.ByHand, false; w.slot == Held {
			w.slot = Free
		}
	case Grant:
		ok, w.ungranted = step.ByHand, false
	case AddStream:
		ok, w.absent = step.ByHand, false
	case FixPublication:
		ok, w.unfit, w.diverged[drifted] = step.ByHand || w.mayAlter, false, true
	case Accept:
		if w.observe().LostRowsGoFirst() {
			w.phase = Replaying
		}
		ok, w.gap = !w.unfit && !w.rival && w.slot != Held, true
		clear(w.diverged[:])
	case CreateStream:
		ok, w.absent = w.mayCreate && !w.diverged[streamLost], false
	case DropSlot:
		ok, w.slot, w.stuck = w.slot == Lost || w.slot == Stuck, Missing, false
	case Start:
		ok, w.slot, w.phase = w.agrees() && w.phase == FirstStart && w.slot != Lost, Free, Streaming
	case Replay:
		ok = w.agrees() && w.phase != FirstStart && (w.slot == Missing || w.slot == Lost || w.slot == Free && w.phase == Replaying)
		w.slot, w.phase, w.rows, w.gap = Free, Streaming, false, true
		w.stuck = false // a replay replaces a slot that it cannot read ahead
	case Repair:
		if ok = w.canRun(); w.stuck {
			w.slot = Stuck
		} else {
			w.rows = false
		}
	case Verify:
		ok, w.gap = w.canRun() && !w.rows, false
	}
	return ok
}

// recoverOnce does what one run of the command and its operator do. It is killed after some steps, unless that number is negative.
func (w *world) recoverOnce(killedAfter int) error {
	p := Make(w.observe())
	if len(p.Steps) == 0 && (!w.canRun() || w.gap || w.rows) {
		return fmt.Errorf("no way out of %+v", *w)
	}
	blocked := p.Blocked()
	for i, step := range p.Steps {
		if i == killedAfter || w.slot == Stuck && step.Action == Verify {
			break
		}
		if before := *w; step.ByHand == blocked && !w.do(step) {
			return fmt.Errorf("%s is not possible in %+v", step.Action, before)
		}
	}
	return nil
}

// Whatever has happened, and after whichever step the first run is killed, a few runs end with a source that can run and lacks nothing.
func TestEveryStateHasAWayOutAndNoCircle(t *testing.T) {
	testkit.Heavy(t)
	const runs = 4 // the steps by hand, a first start, a slot that turns out to be stuck, and the rest
	states := 0
	for start := range worlds() {
		if !testkit.IsLong() && len(start.observe().Divergences) > 1 {
			continue
		}
		states++
		for killedAfter := range len(Make(start.observe()).Steps) + 1 {
			w := start
			err := w.recoverOnce(killedAfter)
			for run := 0; err == nil && (!w.canRun() || w.gap || w.rows); run++ {
				if err = w.recoverOnce(-1); run == runs {
					err = fmt.Errorf("still %+v", w)
				}
			}
			if err != nil {
				t.Fatalf("from %+v, killed after %d steps: %v", start, killedAfter, err)
			}
			if p := Make(w.observe()); len(p.Happened) > 0 || p.Blocked() {
				t.Fatalf("from %+v: a healthy source has the plan %+v", start, p)
			}
		}
	}
	t.Logf("%d states", states)
}

func TestLostRowsGoFirstOnlyIfTheyAreOlderThanThoseOfTheSlot(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*State)
		first  bool
	}{
		"a stream has lost messages": {func(*State) {}, true},
		"NATS was restored":          {func(s *State) { s.Divergences = []Incident{{Kind: SlotAhead}} }, true},
		"NATS is empty":              {func(s *State) { s.Divergences = []Incident{{Kind: CheckpointLost}, {Kind: BucketLost}} }, true},
		"only a gap is open":         {func(s *State) { s.Divergences, s.Gap = nil, "open" }, false},
		"the publication is unfit":   {func(s *State) { s.Publication = Statement{SQL: "ALTER", Allowed: true} }, false},
		"it was altered back":        {func(s *State) { s.Divergences = append(s.Divergences, Incident{Kind: PublicationAltered}) }, false},
		"that was accepted":          {func(s *State) { s.GapOfAlteration = true }, false},
		"a failover has lost rows":   {func(s *State) { s.Divergences = append(s.Divergences, Incident{Kind: HistoryDiverged}) }, false},
		"no outbox keeps its rows":   {func(s *State) { s.Outboxes[0].Kept = false }, false},
		"no walsender is left":       {func(s *State) { s.OneWalsender = true }, false},
		"the source polls":           {func(s *State) { s.Slot = Polled }, false},
	} {
		s := &State{Slot: Free, Divergences: []Incident{{Kind: StreamLost}}, Outboxes: []Outbox{{Kept: true}}}
		c.change(s)
		if p := Make(s); p.Has(Replay) != c.first || p.Has(Repair) == c.first {
			t.Errorf("%s: the steps are %+v", name, p.Steps)
		}
	}
}

func TestEveryKindHasAdviceThatBeginsLikeItsPlan(t *testing.T) {
	for _, k := range append(divergences[:], SlotLost, SlotMissing, ReplayUnfinished, GapOpen, RowsMissing, TableUnpublished) {
		if what := k.Incident("").What; what == "" || !strings.HasPrefix(k.Advice(), what) || !strings.Contains(k.Advice(), "tidegate recover") {
			t.Errorf("%s: the plan says %q, and the advice %q", k, what, k.Advice())
		}
	}
}

func TestSuspendedTableHoldsUpNothing(t *testing.T) {
	p := Make(&State{Slot: Lost, Tables: []Table{{Name: "t", Problem: "it is not in the publication", SQL: "ALTER"}}})
	if last := p.Steps[len(p.Steps)-1]; p.Blocked() || !p.Has(Replay) || last.SQL != "ALTER" || !last.ByHand {
		t.Errorf("got %+v", p)
	}
}

func TestCostsAreAnnounced(t *testing.T) {
	kept := Outbox{Table: "t", Stream: "S", Kept: true, Missing: 5, Doubtful: 2}
	for want, s := range map[string]State{
		"deleted 0; doubtful 2":                     {Outboxes: []Outbox{kept}},
		"deleted 0, dismissed 2; ":                  {Outboxes: []Outbox{kept}, Dismiss: true},
		"deleted 0; consumed 7":                     {Outboxes: []Outbox{kept}, Streams: []Stream{{Name: "S", Consumed: true}}},
		"deleted 0, dismissed 2, mirrors 0; lost 5": {Outboxes: []Outbox{kept}, Streams: []Stream{{Name: "S", Emptied: true}}, Dismiss: true},
		"not_kept 0, table_changes 0; ":             {Outboxes: []Outbox{{Table: "t"}}, Tables: []Table{{Name: "u"}}},
		"deleted 0, not_examined 9; ":               {Outboxes: []Outbox{{Table: "t", Kept: true, Older: 9}}},
		"deleted 0, order 0, foreign_events 4; ":    {Outboxes: []Outbox{{Table: "t", Kept: true, Missing: 2, Extra: 4, Unordered: true}}, ForeignEvents: 4},
	} {
		s.Slot, s.Counted = Lost, true
		list := func(costs []Cost) string {
			var parts []string
			for _, c := range costs {
				parts = append(parts, fmt.Sprint(c.Kind, " ", c.Rows))
			}
			return strings.Join(parts, ", ")
		}
		if p := Make(&s); list(p.Lost)+"; "+list(p.Twice) != want {
			t.Errorf("got %s; %s, want %s", list(p.Lost), list(p.Twice), want)
		}
	}
}

// A restore on the same timeline drops the slot, and may leave no other trace once new rows have taken the ids of the undone ones.
func TestMissingSlotWarnsOfReusedIDs(t *testing.T) {
	for slot, want := range map[Slot]bool{Missing: true, Lost: false} {
		p := Make(&State{Slot: slot, Counted: true, Outboxes: []Outbox{{Table: "t", Kept: true, ReusesIDs: true}}})
		if got := strings.Contains(fmt.Sprint(p.Lost), "the ids of undone events"); got != want {
			t.Errorf("slot %d: not restored: %v", slot, p.Lost)
		}
	}
}

func TestOnlyWhatAnIncidentCanHaveCostIsALoss(t *testing.T) {
	outboxes := []Outbox{{Table: "a", Stream: "A", Kept: true}, {Table: "b", Stream: "B", Kept: true}}
	oneDeleted := []Stream{{Name: "A", Missing: true}, {Name: "B"}}
	for name, test := range map[string]struct {
		state          State
		losses, checks int
	}{
		"a takeover":             {State{Slot: Held, Outboxes: []Outbox{{Table: "a", Kept: true, DoneBefore: 3, Older: 2}}}, 0, 3},
		"one stream of two":      {State{Slot: Free, Outboxes: outboxes, Streams: oneDeleted, Tables: []Table{{Name: "t", Stream: "B"}}}, 1, 1},
		"a stream and the slot":  {State{Slot: Lost, Outboxes: outboxes, Streams: oneDeleted}, 2, 1},
		"a loss without a time":  {State{Slot: Free, Outboxes: outboxes, Streams: oneDeleted, Divergences: []Incident{LossIn("B", "restored")}}, 2, 1},
		"polling proves nothing": {State{Slot: Polled, Outboxes: outboxes, Streams: oneDeleted}, 2, 1},
	} {
		test.state.Counted = true
		losses, checks := Make(&test.state).Losses(&test.state)
		if len(losses) != test.losses || len(checks) != test.checks {
			t.Errorf("%s: losses %v, checks %v", name, losses, checks)
		}
	}
}
