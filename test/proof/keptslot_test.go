package proof_test

import (
	"cmp"
	"context"
	"strings"
	"testing"

	"github.com/tidegate-cdc/tidegate/event"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

// writeAndDelete commits a row whose only copy is in the slot.
func (s *scene) writeAndDelete(id string) {
	s.Helper()
	s.exec(insertSQL(id, young))
	s.exec("DELETE FROM outbox WHERE id = $1", id)
}

// wantLate checks the header Tidegate-Late of the stream's events, with "-" for an event without it.
func (s *scene) wantLate(want string) {
	s.Helper()
	var got []string
	for _, m := range inprocess.Stored(s.T, s.js, "outbox.order.>") {
		got = append(got, cmp.Or(m.Headers().Get(event.HeaderLate), "-"))
	}
	if strings.Join(got, " ") != want {
		s.Errorf("the events are marked %q, want %q", got, want)
	}
}

// sceneAfterRestore has published the rows kept and lost. NATS has then gone back to before the second.
func sceneAfterRestore(t *testing.T) *scene {
	t.Helper()
	s := newScene(t, withSlot, plainTable+insertSQL("kept", young))
	s.runBridge()
	backup := s.nats.Backup(t)
	s.reconnect()
	s.exec(insertSQL("lost", young))
	s.runBridge()
	s.restoreNATS(backup)
	return s
}

func TestLostRowsGoBeforeThoseOfTheSlot(t *testing.T) {
	t.Parallel()
	s := sceneAfterRestore(t)
	s.exec(insertSQL("newer", young))
	s.writeAndDelete("deleted")
	s.exec("UPDATE outbox SET payload = 'changed'") // all rows now look new

	s.recover(flags{afterReplay: insertSQL("newest", young)})
	s.wantStored("lost newer deleted newest")
	s.wantLate("initial repair - - -")
	s.wantGap(false)
}

func TestNoBridgeOvertakesAnInterruptedRecovery(t *testing.T) {
	t.Parallel()
	s := sceneAfterRestore(t)
	s.writeAndDelete("deleted")
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	r := s.plan(flags{progress: func(p missing.Progress) {
		if strings.Contains(p.Doing, "keep slot") {
			interrupt()
		}
	}})
	if done, _ := r.Apply(ctx); done.Done {
		t.Fatal("the recovery was not interrupted")
	}

	bridge := inprocess.Start(t, s.config())
	bridge.Eventually(t, timeout, bridge.StandsBy, "the bridge stands by")
	bridge.Stop(t)
	s.wantStored("")

	s.exec(insertSQL("newer", young))
	s.recover(flags{})
	s.wantStored("lost deleted newer")
	s.wantGap(false)
}

// Without a checkpoint, no transaction id shows which rows are recent. A lost slot would put those of the last day in doubt.
func TestAnIntactSlotPutsNoExpiredRowInDoubt(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("expired", young))
	s.runBridge()
	s.wantStored("expired")
	s.expire()
	s.exec(insertSQL("stored", young))
	s.runBridge()
	s.must(s.js.DeleteKeyValue(t.Context(), "tidegate"))
	s.exec(insertSQL("new", young))

	s.recover(flags{})
	s.wantStored("stored new")
}

// The slot sends a row again that the stream has kept. Its message holds the stream's mark back during the whole replay.
func TestAStartAfterAReplayRemembersOnlyRowsThatTheSlotSendsAgain(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("lost1 lost2 lost3", young))
	s.runBridge()
	s.exec("SELECT pg_copy_logical_replication_slot('tidegate', 'earlier')")
	s.exec(insertSQL("kept", young))
	s.runBridge()
	s.wantStored("lost1 lost2 lost3 kept")
	s.exec("SELECT pg_drop_replication_slot('tidegate')")
	s.exec("SELECT pg_copy_logical_replication_slot('earlier', 'tidegate')")
	s.must(s.js.DeleteKeyValue(t.Context(), publish.Bucket))
	for seq := range uint64(3) {
		s.must(s.stream().DeleteMsg(t.Context(), seq+1))
	}
	s.forgetIDs()

	var afterReplay *publish.Checkpoint
	s.recover(flags{all: true, progress: func(p missing.Progress) {
		if strings.Contains(p.Doing, "next step: compare") {
			afterReplay, _ = s.conn.ReadCheckpoint(t.Context(), "app")
		}
	}})
	s.wantStored("lost1 lost2 lost3")
	if mark, covered := afterReplay.Streams["OUTBOX"].Seq, afterReplay.Covered["OUTBOX"]; mark >= 4 || covered != s.readUpTo {
		t.Errorf("the mark is %d, and the rows of the replay are covered up to %d of %d", mark, covered, s.readUpTo)
	}
}

func TestTheSlotGoesFirstAfterAnAlteredPublication(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable)
	s.runBridge()
	s.exec(insertSQL("sent", young))
	s.exec("ALTER PUBLICATION tidegate SET (publish = 'update')")
	s.exec(insertSQL("passed", young))

	s.recover(flags{})
	s.wantStored("sent passed")
}

// interruptFirstStart leaves a slot that was created after the row older.
func interruptFirstStart(t *testing.T) *scene {
	t.Helper()
	s := newScene(t, withSlot, plainTable+insertSQL("older", young))
	bridge, resume := inprocess.StartPaused(t, s.config(), "created the slot")
	bridge.Cancel()
	resume()
	s.must(bridge.Wait(t, timeout))
	s.awaitFreeSlot()
	return s
}

func TestAnInterruptedFirstStartKeepsItsSlot(t *testing.T) {
	t.Parallel()
	s := interruptFirstStart(t)
	s.writeAndDelete("deleted")
	s.exec(insertSQL("newer", young))

	s.runBridge()
	s.wantStored("older deleted newer")
	s.wantLate("initial - -")
}

func TestAnInterruptedFirstStartReplacesASlotThatCannotBeRead(t *testing.T) {
	t.Parallel()
	s := interruptFirstStart(t)
	s.exec("DROP PUBLICATION tidegate")
	s.exec(insertSQL("newer", young))

	s.runBridge()
	s.wantStored("older newer")
}

func TestAnInterruptedFirstStartCopiesWhatItsPublicationHasLeftOut(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := interruptFirstStart(t)
	s.exec("ALTER PUBLICATION tidegate DROP TABLE outbox")
	s.exec(insertSQL("passed", young))
	s.exec("ALTER PUBLICATION tidegate ADD TABLE outbox")
	s.exec(insertSQL("sent", young))

	s.runBridge()
	s.wantStored("older passed sent")
}
