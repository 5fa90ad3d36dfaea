package proof_test

import (
	"testing"
	"time"

	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/publish"
)

// cutHere lets verification begin at the present, without a look at the earlier rows.
func (s *scene) cutHere() {
	s.Helper()
	s.must(s.records().Under(slotlock.None).BeginVerifiedAnew(s.Context(), "public.outbox"))
	s.runBridge()
}

// loseSlotWith writes rows that no slot sends.
func (s *scene) loseSlotWith(ids string) {
	s.Helper()
	testkit.DropSlots(s, s.url)
	s.insert(ids, young)
}

// replayGap is a replay that ends before its second comparison.
func (s *scene) replayGap(w missing.Window) {
	s.Helper()
	s.replay(&oldrows.ReplayOptions{Window: w, OnWhole: func(why string) { s.Errorf("all rows are compared, because %s", why) }})
}

func (s *scene) replay(o *oldrows.ReplayOptions) {
	s.Helper()
	bridge, err := relay.New(s.config(), s.log())
	s.must(err)
	bridge.SetReplay(o)
	s.must(bridge.RunSessions(s.Context()))
	s.awaitFreeSlot()
}

func TestOnlyANewRowIsMissingWithoutAWholeComparison(t *testing.T) {
	t.Parallel()
	s := expiredScene(t)
	s.insert("kept", young)
	s.runBridge()
	s.cutHere()
	s.loseSlotWith("gap")
	want := func(after string, onlyGap bool) {
		t.Helper()
		if state := s.plan(flags{}).State; state.OnlyGap != onlyGap || onlyGap && state.Outboxes[0].Missing != 1 {
			t.Errorf("after %s, the plan has compared only the gap: %t, with %+v", after, state.OnlyGap, state.Outboxes)
		}
	}

	s.exec("UPDATE outbox SET payload = 'seen' WHERE id = 'kept'")
	want("an update of a row with a message", true)
	for id, change := range map[string]string{"expired1": "seq = DEFAULT", "expired2": "created_at = now()"} {
		s.exec("UPDATE outbox SET "+change+" WHERE id = $1", id)
		want(change, false)
		s.exec("DELETE FROM outbox WHERE id = $1", id)
	}
	s.exec("DELETE FROM outbox WHERE id = 'kept'")
	s.expire()
	want("the cut has expired", false)
}

// This is the one way in which the order differs from that after a whole comparison.
func TestAnOlderLossFollowsTheGap(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("first", young))
	s.runBridge()
	loseWithoutTrace := func(id string) {
		s.insert(id, young)
		s.passOver()
		s.cutHere()
		s.editCheckpoint(func(cp *publish.Checkpoint) { cp.CommittedAt = time.Now() })
	}

	loseWithoutTrace("older1")
	s.loseSlotWith("gap1")
	s.replayGap(missing.Window{})
	s.wantGap(true)
	s.insert("new", young)
	v, err := verify.New(s.config(), s.log())
	s.must(err)
	defer v.Close()
	_, err = v.FinishReplay(t.Context(), verify.RepairOptions{Options: verify.Options{Timeout: verify.CatchUp}})
	s.must(err)
	s.wantStored("first gap1 new older1")
	s.wantGap(false)
	s.awaitFreeSlot()

	loseWithoutTrace("older2")
	s.loseSlotWith("gap2")
	r := s.recover(flags{})
	if planned := r.State.Outboxes[0].Missing; planned != 2 {
		t.Errorf("the completed plan has %d missing rows, want that of the gap and the older one", planned)
	}
	s.wantStored("gap2 older2")
	s.wantGap(false)
}

func TestAReplayedGapIsNotPublishedAgain(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable)
	s.runBridge()
	s.loseSlotWith("chosen")
	s.replayGap(missing.Window{Since: time.Now().Add(-time.Hour)})
	s.wantGap(false)

	s.loseSlotWith("gap")
	s.replayGap(missing.Window{})
	s.expire()
	s.wantPlan(incident.GapOpen, 0, 0)

	// No one makes the comparison before the next incident.
	s.insert("later", young)
	s.runBridge()
	s.expire()
	s.loseSlotWith("second")
	s.replay(&oldrows.ReplayOptions{})
	s.recover(flags{})
	s.wantStored("chosen gap later second")
	s.wantGap(false)
}

// Between the plan and the replay, a row is written that needs a decision.
func TestAPlanIsCompletedIfTheReplayLacksProof(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := expiredScene(t)
	s.cutHere()
	s.loseSlotWith("gap")
	r := s.plan(flags{})
	wasBrief := r.State.OnlyGap
	s.insert("backdated", old)
	_, err := r.Apply(t.Context())
	s.must(err)
	if o := r.State.Outboxes[0]; !wasBrief || o.Missing != 1 || o.Doubtful != 1 {
		t.Errorf("the plan was brief: %t, and ends with %+v", wasBrief, o)
	}
	s.wantStored("gap backdated")
	s.wantGap(false)
}

func TestARecoveryReportsAGapThatItsStreamCannotHold(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := newScene(t, withSlot, plainTable)
	s.runBridge()
	testkit.DropSlots(s, s.url)
	s.exec("INSERT INTO outbox (id) SELECT generate_series(1, $1::int)", streamHolds+5)
	r := s.plan(flags{})
	wasBrief := r.State.OnlyGap
	done, err := r.Apply(t.Context())
	s.must(err)
	if stored := s.stream().CachedInfo().State.LastSeq; !wasBrief || stored != streamHolds+5 || done.Verified[0].Missing != 5 {
		t.Errorf("the plan was brief: %t; %d rows were stored, with the result %+v", wasBrief, stored, done)
	}
}

func TestOlderRowsThatTheStreamCannotHoldArePublishedOnce(t *testing.T) {
	t.Parallel()
	const older = streamHolds + 5
	s := newScene(t, withSlot, plainTable)
	s.exec("INSERT INTO outbox (id, status, created_at) SELECT generate_series(1, $1::int), 'SENT', "+old, older)
	s.runBridge()
	s.cutHere()
	s.loseSlotWith("gap")
	before := s.stream().CachedInfo().State.LastSeq

	r := s.plan(flags{afterReplay: "UPDATE outbox SET status = 'NEW' WHERE status = 'SENT'"})
	wasBrief := r.State.OnlyGap
	_, err := r.Apply(t.Context())
	s.must(err)
	s.awaitFreeSlot()
	if stored := s.stream().CachedInfo().State.LastSeq - before; !wasBrief || stored != older+1 {
		t.Errorf("the plan was brief: %t; %d rows were stored", wasBrief, stored)
	}
	if next := s.plan(flags{onlyPlan: true}); len(next.Happened) > 0 {
		t.Errorf("the next plan has %v", next.Happened)
	}
}

// A new slot waits twice for open transactions. Its snapshot sees the commits of the first wait, but its xmax can be below their ids.
func TestRowsThatCommitWhileTheSlotIsCreatedAreReplayed(t *testing.T) {
	t.Parallel()
	s := expiredScene(t)
	s.loseSlotWith("gap")
	begin := func() (endOnceAwaited func(meanwhile func())) {
		conn := testkit.Connect(t, s.url)
		_, err := conn.Exec(t.Context(), "BEGIN; SELECT pg_current_xact_id()")
		s.must(err)
		return func(meanwhile func()) {
			const awaited = "SELECT EXISTS (SELECT FROM pg_stat_activity WHERE $1 = ANY(pg_blocking_pids(pid)))"
			testkit.Eventually(t, timeout, func() bool { return testkit.Value[bool](t, s.url, awaited, conn.PgConn().PID()) }, "the slot waits")
			meanwhile()
			s.must(conn.Close(t.Context()))
		}
	}
	bridge, err := relay.New(s.config(), s.log())
	s.must(err)
	bridge.SetReplay(&oldrows.ReplayOptions{Window: missing.Window{Recovery: true, Doubtful: true}})

	end := begin()
	replayed := make(chan error, 1)
	go func() { replayed <- bridge.RunSessions(t.Context()) }()
	end(func() {
		s.insert("during1", old)
		s.insert("during2", old)
		end = begin()
	})
	end(func() { begin() })
	s.must(<-replayed)
	s.wantStored("gap during1 during2")
}
