package proof_test

import (
	"cmp"
	"context"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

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

// interruptRecovery ends a recovery after it has accepted the loss, and before it has published a row.
func (s *scene) interruptRecovery(f flags) {
	s.Helper()
	ctx, interrupt := context.WithCancel(s.Context())
	defer interrupt()
	f.progress = func(p missing.Progress) {
		if strings.Contains(p.Doing, "keep slot") {
			interrupt()
		}
	}
	if done, _ := s.plan(f).Apply(ctx); done.Done {
		s.Fatal("the recovery was not interrupted")
	}
	s.awaitFreeSlot()
}

func TestNoBridgeOvertakesAnInterruptedRecovery(t *testing.T) {
	t.Parallel()
	s := sceneAfterRestore(t)
	s.writeAndDelete("deleted")
	s.interruptRecovery(flags{})

	bridge := inprocess.Start(t, s.config())
	bridge.Eventually(t, timeout, bridge.StandsBy, "the bridge stands by")
	bridge.Stop(t)
	s.wantStored("")

	s.exec(insertSQL("newer", young))
	s.recover(flags{})
	s.wantStored("lost deleted newer")
	s.wantGap(false)
}

// A restart of PostgreSQL sets a slot back to where it was last saved.
func TestARecoveryLosesNoRowThatASetBackSlotSendsAgain(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable)
	s.runBridge()
	s.exec("SELECT pg_copy_logical_replication_slot('tidegate', 'earlier')")
	s.exec(insertSQL("first", young))
	s.exec(insertSQL("last1 last2", young))
	s.runBridge()
	s.wantStored("first last1 last2")
	s.deleteStream()
	s.interruptRecovery(flags{})
	s.exec("SELECT pg_drop_replication_slot('tidegate')")
	s.exec("SELECT pg_copy_logical_replication_slot('earlier', 'tidegate')")
	s.exec(insertSQL("newer", young))

	s.recover(flags{})
	s.wantStored("first last1 last2 newer")
}

// deleteStream replaces the stream by an empty one.
func (s *scene) deleteStream(edits ...func(*jetstream.StreamConfig)) {
	s.Helper()
	cfg := s.stream().CachedInfo().Config
	for _, edit := range edits {
		edit(&cfg)
	}
	s.must(s.js.DeleteStream(s.Context(), "OUTBOX"))
	s.nats.Stream(s.T, cfg)
	s.readUpTo = 0
}

func TestLostRowsBehindAParkedRowStopNoRecovery(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("lost1 lost2 lost3", young))
	s.more = "park: {max_rows: 2}"
	s.runBridge()
	s.exec("INSERT INTO outbox (id, payload) VALUES ('large', repeat('x', 3000))")
	s.exec("INSERT INTO outbox (id, aggregate_id) VALUES ('other', 'b')")
	s.runBridge()
	s.wantStored("lost1 lost2 lost3 other")
	s.deleteStream()

	s.recover(flags{})
	s.wantStored("other")
}

func TestOnLostContinuesTheRecoveryOfAWorkQueue(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("lost", young))
	workQueue := func(c *jetstream.StreamConfig) { c.Retention = jetstream.WorkQueuePolicy }
	s.deleteStream(workQueue)
	s.runBridge()
	s.wantStored("lost")
	s.deleteStream(workQueue)
	s.interruptRecovery(flags{})
	s.exec(insertSQL("newer", young))

	s.snapshot += ", on_lost: replay"
	s.runBridge()
	s.wantStored("lost newer")
	s.recover(flags{})
	s.wantGap(false)
}

func TestOnLostKeepsTheChoiceAboutRowsInDoubt(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	for dismiss, want := range map[bool]string{false: "expired lost newer", true: "lost newer"} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			s := newScene(t, withSlot, plainTable+insertSQL("expired", old))
			s.runBridge()
			s.wantStored("expired")
			s.expire()
			s.exec(insertSQL("lost", young))
			s.runBridge()
			s.wantStored("lost")
			s.deleteStream()
			s.interruptRecovery(flags{dismiss: dismiss})
			s.exec(insertSQL("newer", young))

			s.snapshot += ", on_lost: replay"
			s.runBridge()
			s.wantStored(want)
		})
	}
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

// interruptFirstStart leaves a slot that was created after the row older. at is the log message at which the bridge ends.
func interruptFirstStart(t *testing.T, at string) *scene {
	t.Helper()
	s := newScene(t, withSlot, plainTable+insertSQL("older", young))
	bridge, resume := inprocess.StartPaused(t, s.config(), at)
	bridge.Cancel()
	resume()
	s.must(bridge.Wait(t, timeout))
	s.awaitFreeSlot()
	return s
}

func TestAnInterruptedFirstStartKeepsItsSlot(t *testing.T) {
	t.Parallel()
	s := interruptFirstStart(t, "created the slot")
	s.writeAndDelete("deleted")
	s.exec(insertSQL("newer", young))

	s.runBridge()
	s.wantStored("older deleted newer")
	s.wantLate("initial - -")
}

func TestAnInterruptedFirstStartReplacesASlotThatCannotBeRead(t *testing.T) {
	t.Parallel()
	s := interruptFirstStart(t, "created the slot")
	s.exec("DROP PUBLICATION tidegate")
	s.exec(insertSQL("newer", young))

	s.runBridge()
	s.wantStored("older newer")
}

func TestAnInterruptedFirstStartKeepsTheOrderAfterAnAlteredPublication(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	for name, c := range map[string]struct {
		deletes, recovers bool
		want              string
	}{
		"the table has all rows":        {want: "older before passed after"},
		"a recovery comes first":        {recovers: true, want: "older before passed after"},
		"only the slot has one of them": {deletes: true, want: "older passed deleted before after"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := interruptFirstStart(t, "streaming")
			if c.deletes {
				s.writeAndDelete("deleted")
			}
			s.exec(insertSQL("before", young))
			s.exec("ALTER PUBLICATION tidegate DROP TABLE outbox")
			s.exec(insertSQL("passed", young))
			s.exec("ALTER PUBLICATION tidegate ADD TABLE outbox")
			s.exec(insertSQL("after", young))

			if c.recovers {
				s.recover(flags{})
			}
			s.runBridge()
			s.wantStored(c.want)
		})
	}
}
