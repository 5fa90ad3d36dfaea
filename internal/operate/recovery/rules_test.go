package recovery

import (
	"errors"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/start"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/operate/accept"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/publish"
	"github.com/tidegate-cdc/tidegate/slot"
)

// A stuck slot is dropped.
func TestOnlyTheServersRefusalToDecodeShowsAStuckSlot(t *testing.T) {
	refusal := &pgconn.PgError{Code: "42704"}
	for i, c := range []struct {
		err  error
		want bool
	}{
		{&slot.DriftError{Err: refusal}, true},
		{&slot.DriftError{}, false},
		{&slot.DriftError{Err: errors.New("it was altered")}, false},
		{refusal, false},
		{nil, false},
	} {
		if got := slot.IsStuck(c.err); got != c.want {
			t.Errorf("case %d: got %t", i, got)
		}
	}
}

func TestPendingRowsOfASourceWithoutATraceAreRecoveredUnlessTheyAreSkipped(t *testing.T) {
	for _, c := range []struct {
		unused, all   bool
		pending, done int64
		snapshot      string
		want          bool
	}{
		{unused: true, snapshot: "publish", all: true, want: true},
		{unused: true, snapshot: "skip", pending: 1, want: true},
		{unused: true, snapshot: "skip", pending: 1, all: true},
		{unused: true, snapshot: "publish", pending: 1},
		{unused: true, pending: 1},
		{unused: true, done: 1, want: true},
		{unused: true, done: 1, all: true},
		{snapshot: "skip", pending: 1},
		{},
	} {
		s := &incident.State{Unused: c.unused, All: c.all, Outboxes: []incident.Outbox{{}, {Older: c.pending, DoneBefore: c.done}}}
		if got := staysUnused(s, c.snapshot); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}

func TestEachCountOfAComparisonReachesThePlan(t *testing.T) {
	var got incident.Outbox
	copyCounts(&got, &missing.Counts{
		Missing: 1, Extra: 2, LeftOut: 3, NotExamined: 4, Unsent: 5, Unproven: 6, DoneBefore: 7, Marked: 8, Redated: 9, OlderDoubtful: 10,
		Older: 11, Excluded: 12, Unpublished: 20, Parked: 30, UnknownAge: 1, Suspect: "why",
	})
	want := incident.Outbox{
		Missing: 1, Extra: 2, Doubtful: 3, Older: 4, Unsent: 5, Unproven: 6, DoneBefore: 7, Marked: 8, Redated: 9, OlderDoubtful: 10,
		Excluded: 12, Pending: 50, UnknownAge: true, LossEvidence: "why",
	}
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestAPlanWaitsForABridgeOnlyIfOneHoldsTheSlot(t *testing.T) {
	r := &Recovery{accepted: &accept.Acceptance{}}
	r.accepted.State.Streams = []incident.Stream{{Name: "A"}, {Name: "B", Missing: true}}
	for _, r.State.Slot = range []incident.Slot{incident.Polled, incident.Free, incident.Held, incident.Lost} {
		o := r.counting()
		if waits := !o.AsIs; waits != (r.State.Slot == incident.Held) || !slices.Equal(o.Absent, []string{"B"}) {
			t.Errorf("slot %d: %+v", r.State.Slot, o)
		}
	}
}

func TestABlockedPlanIsNotCarriedOut(t *testing.T) {
	for byHand, wantSteps := range map[incident.Action]int{incident.Grant: 0, incident.FixTable: 2} {
		steps := 0
		r := &Recovery{lock: slotlock.None, Plan: &incident.Plan{Steps: []incident.Step{{Action: incident.Start}, {Action: byHand, ByHand: true}}}}
		r.o = Options{Progress: func(missing.Progress) {}, OnDone: func(incident.Step, *Result) { steps++ }}
		if done, err := r.Apply(t.Context()); err != nil || done.Done || steps != wantSteps {
			t.Errorf("with %s by hand: %d steps, %+v, %v", byHand, steps, done, err)
		}
	}
}

func TestTheStartLockIsKeptUntilAStepNeedsABridge(t *testing.T) {
	for next, want := range map[incident.Action]bool{
		incident.Accept: true, incident.CreateStream: true, incident.DropSlot: true, incident.Replay: true,
		incident.Start: false, incident.Repair: false, incident.Verify: false,
	} {
		r := &Recovery{lock: slotlock.New("s")}
		if err := r.lockFor(t.Context(), next); err != nil || (r.lock != slotlock.None) != want {
			t.Errorf("before %s, the lock is kept: %t; error %v", next, r.lock != slotlock.None, err)
		}
		r.unlock()
	}
}

func TestAnOvertakenRecoveryPlansAgainOnlyAFewTimes(t *testing.T) {
	var r Recovery
	if r.isOvertaken(nil) || r.isOvertaken(errors.New("another failure")) {
		t.Error("a recovery that nothing has overtaken plans again")
	}
	for try := 1; try <= 6; try++ {
		if got := r.isOvertaken(start.ErrOvertaken); got != (try <= 5) {
			t.Errorf("try %d: got %t", try, got)
		}
	}
}

// The stream has ended at message 10 before the replay.
func TestWhenRowsOfAReplayMayLackTheirMessages(t *testing.T) {
	for _, c := range []struct {
		parked int64
		first  uint64
		want   bool
	}{{0, 11, false}, {0, 12, true}, {1, 1, true}} {
		r := &Recovery{lastReplay: &oldrows.ReplayResult{Parked: c.parked, Streams: []publish.State{{Last: 10}}}}
		if got := r.replayLeftRows(&missing.Found{Streams: []publish.State{{First: c.first}}}); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
