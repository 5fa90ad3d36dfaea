package proof_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/tidegate-cdc/tidegate/internal/accounting/repair"
	"github.com/tidegate-cdc/tidegate/internal/bridge/relay"
	"github.com/tidegate-cdc/tidegate/internal/bridge/verify"
	"github.com/tidegate-cdc/tidegate/internal/bridge/wal/oldrows"
	"github.com/tidegate-cdc/tidegate/internal/compare/missing"
	"github.com/tidegate-cdc/tidegate/internal/incident"
	"github.com/tidegate-cdc/tidegate/internal/operate/accept"
	"github.com/tidegate-cdc/tidegate/internal/operate/recovery"
	"github.com/tidegate-cdc/tidegate/internal/pg/slotlock"
	"github.com/tidegate-cdc/tidegate/internal/state/parking"
	"github.com/tidegate-cdc/tidegate/internal/testkit"
	"github.com/tidegate-cdc/tidegate/internal/testkit/inprocess"
	"github.com/tidegate-cdc/tidegate/publish"
)

// flags are those of tidegate recover.
type flags struct {
	dismiss, all, onlyPlan bool
	// progress may be nil.
	progress func(missing.Progress)
	// afterReplay is SQL that the application runs between the replay and the last comparison.
	afterReplay string
}

func (s *scene) plan(f flags) *recovery.Recovery {
	s.Helper()
	if f.progress == nil {
		f.progress = func(missing.Progress) {}
	}
	r, err := recovery.Read(s.Context(), s.config(), s.log(), recovery.Options{
		Dismiss: f.dismiss, All: f.all, OnlyPlan: f.onlyPlan, Timeout: testkit.Patience(timeout),
		Progress: f.progress, OnPlan: func() {},
		OnDone: func(step incident.Step, _ *recovery.Result) {
			if step.Action == incident.Replay && f.afterReplay != "" {
				s.exec(f.afterReplay)
			}
		},
	})
	s.must(err)
	s.Cleanup(r.Close)
	return r
}

// recover makes a plan, carries it out, and returns it.
func (s *scene) recover(f flags) *recovery.Recovery {
	s.Helper()
	r := s.plan(f)
	done, err := r.Apply(s.Context())
	if err != nil || !done.Done {
		s.Fatalf("recover: %+v, %v", done, err)
	}
	s.awaitFreeSlot()
	return r
}

// wantPlan checks the incidents of a plan, and its numbers of rows.
func (s *scene) wantPlan(want incident.Kind, missingRows, doubtfulRows int64) {
	s.Helper()
	r := s.plan(flags{onlyPlan: true})
	o := r.State.Outboxes[0]
	if len(r.Happened) == 0 || r.Happened[0].Kind != want || o.Missing != missingRows || o.Doubtful != doubtfulRows {
		s.Fatalf("the plan has %v, %d missing and %d doubtful rows; want %v, %d and %d", r.Happened, o.Missing, o.Doubtful, want, missingRows, doubtfulRows)
	}
}

func (s *scene) wantGap(open bool) {
	s.Helper()
	gap, err := s.records().ReadGap(s.Context())
	s.must(err)
	if (gap != nil) != open {
		s.Fatalf("the gap is %v, want one that is open: %v", gap, open)
	}
}

// expiredScene has published two rows, whose messages have expired.
func expiredScene(t *testing.T) *scene {
	t.Helper()
	s := newScene(t, withSlot, plainTable+insertSQL("expired1 expired2", old))
	s.runBridge()
	s.wantStored("expired1 expired2")
	s.expire()
	return s
}

// Each of these incidents hides two rows from the bridge. The backdated one is doubtful, because it looks like an old row that was updated.
func TestRecoverPublishesWhatTheSlotHasMissedAndNoMore(t *testing.T) {
	t.Parallel()
	for kind, around := range map[incident.Kind]func(s *scene, write func()){
		incident.SlotMissing: func(s *scene, write func()) {
			write()
			testkit.DropSlots(s, s.url)
		},
		incident.SlotAhead: func(s *scene, write func()) {
			write()
			s.advanceSlot()
		},
		incident.PublicationAltered: func(s *scene, write func()) {
			s.exec("ALTER PUBLICATION tidegate SET (publish = 'truncate')")
			write()
			s.exec("ALTER PUBLICATION tidegate SET (publish = 'insert')")
		},
	} {
		for dismiss, want := range map[bool]string{false: "new backdated", true: "new"} {
			t.Run(fmt.Sprint(kind, " dismiss=", dismiss), func(t *testing.T) {
				if dismiss && kind == incident.PublicationAltered {
					testkit.Long(t)
				}
				t.Parallel()
				s := expiredScene(t)
				around(s, func() { s.exec(insertSQL("new", young) + insertSQL("backdated", old)) })
				s.wantPlan(kind, 1, 1)
				s.recover(flags{dismiss: dismiss})
				s.wantStored(want)
				s.wantGap(false)
			})
		}
	}
}

// Before PostgreSQL 18, the slot cannot decode what was written without the publication. That shows only once the publication is back.
func TestRecoverPublishesWhatWasWrittenWithoutAPublication(t *testing.T) {
	t.Parallel()
	s := expiredScene(t)
	s.exec("DROP PUBLICATION tidegate")
	s.exec(insertSQL("new", young))
	s.recover(flags{})
	s.wantStored("new")
	s.wantGap(false)
}

func TestRecoverRepeatsNoRowThatAWorkQueueHasDelivered(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("delivered", young))
	s.must(s.js.DeleteStream(t.Context(), "OUTBOX"))
	s.nats.Stream(t, jetstream.StreamConfig{
		Name: "OUTBOX", Subjects: []string{"outbox.>"}, Retention: jetstream.WorkQueuePolicy, Duplicates: 100 * time.Millisecond,
	})
	s.runBridge()
	s.wantStored("delivered")
	worker, err := s.stream().CreateConsumer(t.Context(), jetstream.ConsumerConfig{})
	s.must(err)
	m, err := worker.Next(jetstream.FetchMaxWait(testkit.Patience(timeout)))
	s.must(err)
	s.must(m.DoubleAck(t.Context()))

	s.exec(insertSQL("new", young))
	testkit.DropSlots(t, s.url)
	done, err := s.plan(flags{}).Apply(t.Context())
	if err != nil || !done.Done || len(done.Verified) > 0 {
		t.Errorf("want a recovery that claims no comparison: %+v, %v", done, err)
	}
	s.wantStored("new")
}

func TestAGapBeginsWithTheTransactionAtItsFloor(t *testing.T) {
	t.Parallel()
	s := expiredScene(t)
	written := testkit.Value[uint64](t, s.url, "SELECT min(xmin::text::bigint) FROM outbox")
	s.must(s.records().Under(slotlock.None).RecordGap(t.Context(), &missing.Gap{Why: missing.SlotLost, Since: time.Now(), Floor: written}))
	s.wantPlan(incident.GapOpen, 0, 2)
}

func TestAGapStaysOpenWhileRowsAreInDoubt(t *testing.T) {
	t.Parallel()
	s := expiredScene(t)
	s.insert("backdated", old)
	s.advanceSlot()
	inprocess.AcceptAll(t, s.config(), "")
	s.wantGap(true)

	v, err := verify.New(s.config(), s.log())
	s.must(err)
	defer v.Close()
	for _, window := range []missing.Window{{}, {All: true, Aggregate: "order/other"}} {
		repaired, err := v.Repair(t.Context(), repair.Chosen, verify.RepairOptions{Options: verify.Options{Window: window, Timeout: testkit.Patience(timeout)}})
		s.must(err)
		s.must(repaired.Close())
		s.awaitFreeSlot()
	}
	s.wantStored("")
	s.wantPlan(incident.GapOpen, 0, 1)
}

func TestRecoverPublishesTheRowsOfADeletedStream(t *testing.T) {
	t.Parallel()
	forBothKinds(t, func(t *testing.T, kind string) {
		s := newScene(t, kind, plainTable)
		for _, id := range []string{"a", "b"} { // a is older than the stream's first message, so it may have expired before
			s.exec(insertSQL(id, young))
			s.runBridge()
		}
		s.wantStored("a b")
		s.must(s.records().Under(slotlock.None).RecordDismissal(t.Context(), time.Now().AddDate(-1, 0, 0), nil))
		s.must(s.js.DeleteStream(t.Context(), "OUTBOX"))
		s.readUpTo = 0
		s.wantPlan(incident.StreamLost, 1, 1)
		if kind == withSlot {
			s.wantRefusalToKeepDismissal()
		}
		s.recover(flags{})
		s.wantStored("a b")
		s.wantGap(false)
		if at, err := s.records().DismissedAt(t.Context()); err != nil || !at.IsZero() {
			t.Errorf("the dismissal of %v outlives the stream: %v", at, err)
		}
	})
}

// wantRefusalToKeepDismissal writes the checkpoint after an acceptance was planned, as a bridge would.
func (s *scene) wantRefusalToKeepDismissal() {
	s.Helper()
	a, err := accept.Check(s.Context(), s.config(), s.log())
	s.must(err)
	defer a.Close()
	s.editCheckpoint(func(cp *publish.Checkpoint) { cp.WrittenAt = time.Now() })
	if err := a.Apply(s.Context()); !accept.IsOvertaken(err) {
		s.Fatalf("want a refusal, got %v", err)
	}
	if at, err := s.records().DismissedAt(s.Context()); err != nil || at.IsZero() {
		s.Errorf("a refused acceptance has erased the dismissal: %v", err)
	}
}

func TestARedeliveryRepeatsOnlyThePublishedRowsOfItsWindow(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+insertSQL("before", ripe)+insertSQL("first second", unripe)+insertSQL("after", young)+
		`INSERT INTO outbox (id, aggregate_type, aggregate_id, payload, created_at) SELECT *, `+unripe+` FROM (VALUES
		('other', 'order', 'b', ''), ('parked', 'order', 'a', repeat('x', 3000)), ('foreign', 'cart', 'a', '')) AS v`)
	s.runBridge()
	s.readStream()
	s.stored = nil

	v, err := verify.New(s.config(), s.log())
	s.must(err)
	defer v.Close()
	window := missing.Window{Since: time.Now().Add(-time.Hour), Until: time.Now().Add(-time.Hour / 2), Aggregate: "order/a"}
	if rows, parked, err := v.Count(t.Context(), verify.Redelivery{Window: window}); rows != 2 || parked != 1 {
		t.Errorf("the window has %d rows and %d parked ones, want 2 and 1: %v", rows, parked, err)
	}
	_, err = v.Redeliver(t.Context(), verify.Redelivery{Window: missing.Window{Aggregate: "order/b"}, Run: "monday"})
	s.must(err)
	s.wantStored("other")
}

func TestRecoverPublishesOnlyTheRowWhoseMessageWasDeleted(t *testing.T) {
	t.Parallel()
	s := newScene(t, polling, plainTable+insertSQL("expired", old))
	s.runBridge()
	s.expire()
	s.insert("a deleted b", young)
	s.runBridge()
	s.wantStored("expired a deleted b")
	s.must(s.stream().DeleteMsg(t.Context(), s.readUpTo-1))
	s.wantPlan(incident.RowsMissing, 1, 0)
	s.recover(flags{})
	s.wantStored("deleted")
}

// After the settings have selected more rows, nothing shows whether a row without a message was ever sent.
func TestUnprovenRowsStayUntilAnOperatorDecides(t *testing.T) {
	t.Parallel()
	s := expiredScene(t)
	s.outboxes = "{table: public.outbox, stream: OUTBOX}"
	s.runBridge()
	s.countUnsent()
	s.recover(flags{})
	s.wantMaintained("expired1 expired2")
	s.recover(flags{dismiss: true})
	s.wantStored("")
	s.wantMaintained("")
}

func TestAReplayThatLeavesRowsOutRecordsAGap(t *testing.T) {
	t.Parallel()
	s := expiredScene(t)
	s.exec(insertSQL("new", young) + insertSQL("backdated", old))
	testkit.DropSlots(t, s.url)
	bridge, err := relay.New(s.config(), s.log())
	s.must(err)
	bridge.SetReplay(&oldrows.ReplayOptions{})
	s.must(bridge.RunSessions(t.Context()))
	s.wantStored("new")
	s.wantGap(true)
}

func TestAGapStaysOpenIfARowWasRefused(t *testing.T) {
	t.Parallel()
	s := newScene(t, polling, plainTable+"INSERT INTO outbox (id, payload) VALUES ('large', repeat('x', 1000))")
	s.runBridge()
	s.must(s.js.DeleteStream(t.Context(), "OUTBOX"))
	s.nats.Stream(t, jetstream.StreamConfig{Name: "OUTBOX", Subjects: []string{"outbox.>"}, MaxMsgSize: 1000})
	done, err := s.plan(flags{}).Apply(t.Context())
	if err != nil || len(done.Refused) != 1 {
		t.Fatalf("recover: %+v, %v", done, err)
	}
	s.wantGap(true)
}

// The new rows have transaction ids below the checkpoint's horizon, and are older than its time, so no gap finds them.
func TestRowsStayIfARestoreHasUsedTransactionIDsAgain(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable)
	s.pg.Backup(t)
	for range 30 {
		s.exec("SELECT pg_current_xact_id()")
	}
	s.insert("undone", old)
	s.runBridge()
	s.expire()
	s.pg.Restore(t)
	s.insert("unsent", old)
	for range 3 { // the WAL then shows no restore
		s.exec("SELECT pg_logical_emit_message(false, 'x', 'x'), pg_switch_wal()")
	}
	s.recover(flags{})
	s.editCheckpoint(func(cp *publish.Checkpoint) { cp.AcceptedAt = time.Time{} }) // as after retention.keep
	s.wantMaintained("unsent")
}

// Whatever has lost the row may have lost changes of the table too.
func TestRecoverHasTablesCopiedIfRowsAreMissingWithoutACause(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+"CREATE TABLE piers (id int PRIMARY KEY);"+insertSQL("first", young))
	s.tables = "{table: public.piers, stream: OUTBOX, columns: [], geometry: none}"
	s.runBridge()
	s.insert("lost", young)
	s.passOver()
	s.insert("last", young)
	bridge := inprocess.Start(t, s.config())
	defer bridge.End(t)
	testkit.Eventually(t, timeout, func() bool { return inprocess.Slots(t, s.url, "active") == 1 }, "the bridge streams")
	s.wantPlan(incident.RowsMissing, 1, 0)
	s.wantRecoveryToCopyPiers()
}

func TestAStoppedBridgeHidesNoLossOfATable(t *testing.T) {
	t.Parallel()
	s := newScene(t, withSlot, plainTable+"CREATE TABLE piers (id int PRIMARY KEY);"+insertSQL("first", young))
	s.tables = "{table: public.piers, stream: OUTBOX, columns: [], geometry: none}"
	s.runBridge()
	s.insert("lost", young)
	s.passOver()
	s.runBridge()
	s.insert("held", young)
	s.wantPlan(incident.RowsMissing, 1, 0)
	s.wantRecoveryToCopyPiers()
}

func TestAPlanNamesTheRowsThatAnotherRelayMayHaveSent(t *testing.T) {
	testkit.Heavy(t)
	t.Parallel()
	forBothKinds(t, func(t *testing.T, kind string) {
		s := newScene(t, kind, plainTable+insertSQL("first", young))
		s.runBridge()
		testkit.DropSlots(s, s.url)
		s.insert("theirs pending", young)
		s.exec("UPDATE outbox SET status = 'SENT' WHERE id = 'theirs'")
		twice := s.plan(flags{}).Twice
		if !slices.ContainsFunc(twice, func(c incident.Cost) bool { return c.Kind == "other_relay" && c.Rows == 1 }) {
			t.Errorf("may arrive twice: %+v", twice)
		}
	})
}

func (s *scene) wantRecoveryToCopyPiers() {
	t := s.T
	watcher := s.nats.Connect(t)
	requests, err := watcher.SubscribeSync("$KV." + publish.ParkedBucket + "." + parking.RequestPrefix("app") + ".>")
	s.must(errors.Join(err, watcher.Flush()))
	_, err = s.plan(flags{}).Apply(t.Context())
	s.must(err)
	for {
		m, err := requests.NextMsg(testkit.Patience(5 * time.Second))
		s.must(err)
		if strings.Contains(string(m.Data), "public.piers") {
			return
		}
	}
}
