package proof_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
)

// newSceneOfThree has the outboxes idle, outbox and other, in this order. The first never has a row.
func newSceneOfThree(t *testing.T, rows string) *scene {
	s := newScene(t, withSlot, plainTable+strings.ReplaceAll(plainTable, "outbox", "idle")+strings.ReplaceAll(plainTable, "outbox", "other")+rows)
	s.outboxes = fmt.Sprintf(outboxOf, "idle") + ", " + s.outboxes + ", " + fmt.Sprintf(outboxOf, "other")
	s.runBridge()
	return s
}

// wantStoredInAnyOrder is wantStored for rows of different tables.
func (s *scene) wantStoredInAnyOrder(want string) {
	s.Helper()
	s.readStream()
	slices.Sort(s.stored)
	s.wantStored(want)
}

func TestAReplayPublishesAndCountsTheRowsOfEveryOutbox(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := newSceneOfThree(t, "INSERT INTO other (id, aggregate_id, payload) VALUES ('a', 'a', ''), ('parked before', 'b', repeat('x', 3000))")
	s.loseSlotWith("b")
	s.exec("INSERT INTO other (id, aggregate_id, payload) VALUES ('c', 'a', ''), ('d', 'a', ''), ('parked now', 'c', repeat('x', 3000))")

	r := s.plan(flags{})
	done, err := r.Apply(t.Context())
	s.must(err)
	s.wantStoredInAnyOrder("a b c d")
	s.wantGap(false)
	if o := r.State.Outboxes; o[0].Missing != 0 || o[1].Missing != 1 || o[2].Missing != 3 {
		t.Errorf("the plan has %+v", o)
	}
	if done.Published != 3 || len(done.Verified) != 3 || done.Verified[2].Parked != 2 {
		t.Errorf("the result is %+v", done)
	}
}

func TestARepairOfOneOutboxSettlesNoRowOfAnother(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := newSceneOfThree(t, "INSERT INTO outbox (id, status) VALUES ('a', 'FAILED'); INSERT INTO other (id, status) VALUES ('b', 'FAILED'), ('c', 'FAILED')")
	s.exec("UPDATE outbox SET status = 'NEW'; UPDATE other SET status = 'NEW'")
	s.countUnsent()

	v, err := verify.New(s.config(), s.log())
	s.must(err)
	defer v.Close()
	o := verify.Options{Window: missing.Window{All: true, Table: "public.outbox"}, Timeout: testkit.Patience(timeout)}
	repaired, err := v.Repair(t.Context(), repair.Chosen, verify.RepairOptions{Options: o, Late: event.LateRepair})
	s.must(err)
	s.must(repaired.Close())
	s.awaitFreeSlot()
	s.wantStored("a")

	s.exec("DELETE FROM other WHERE id = 'c'")
	r := s.plan(flags{})
	if got := r.State.Outboxes[2]; got.Deleted != 1 {
		t.Errorf("the plan has %+v, want one deleted row", got)
	}
	_, err = r.Apply(t.Context())
	s.must(err)
	s.wantStored("b")
	s.wantLost("public.other", "c")
}
